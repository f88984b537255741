package main

// kafkaGoDriver is segmentio/kafka-go, which takes part only as a member of a group and as a producer.
type kafkaGoDriver struct {
	bootstrap []string
	member    member
}

func (k *kafkaGoDriver) do(r request) (_ answer, err error) {
	switch r.Op {
	case "hello":
		return answer{"version": "kafka-go " + version("github.com/segmentio/kafka-go")}, nil
	case "produce":
		return nil, produceWithKafkaGo(k.bootstrap, r)
	case "producer":
		return nil, startProducer(k.bootstrap, r, &kafkaGoProducer{})
	case "join":
		k.member, err = joinKafkaGo(k.bootstrap, r)
		return nil, err
	case "leave":
		return nil, k.member.leave()
	}
	return nil, errUnsupported
}
