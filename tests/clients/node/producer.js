// A producer with default timeouts and retries that takes its calls from a socket (tests/lab/stock/remote.py).
'use strict';

const net = require('net');
const readline = require('readline');

class RemoteProducer {
  constructor(kafka, request) {
    this.acks = request.acks === 'all' ? -1 : Number(request.acks);
    this.producer = kafka.producer({ idempotent: request.idempotent, transactionalId: request.transactional_id ?? undefined });
    this.transaction = null;
    this.socket = net.connect({ host: '127.0.0.1', port: request.port, noDelay: true });
  }

  async serve() {
    for await (const line of readline.createInterface({ input: this.socket })) {
      const { call, records } = JSON.parse(line);
      if (call === 'send') {
        // Sends overlap, so this one is not awaited.
        this.send(records);
        continue;
      }
      try {
        await this[call]();
        this.report({ of: call });
      } catch (error) {
        this.report({ of: call, error: String(error) });
      }
    }
    await this.producer.disconnect().catch(console.error);
  }

  async open() {
    await this.producer.connect();
  }

  async begin() {
    this.transaction = await this.producer.transaction();
  }

  async commit() {
    await this.transaction.commit();
  }

  async abort() {
    await this.transaction.abort();
  }

  async send(records) {
    const topicMessages = records.map(({ topic, partition, value }) => ({ topic, messages: [{ partition, value }] }));
    let answers;
    try {
      answers = await (this.transaction ?? this.producer).sendBatch({ acks: this.acks, topicMessages });
    } catch (error) {
      for (const { value } of records) this.report({ of: value, error: String(error) });
      return;
    }
    for (const { topic, partition, value } of records) {
      // The call has succeeded for the application even if its result does not name this partition.
      const answer = answers.find((one) => one?.topicName === topic && one.partition === partition);
      this.report({ of: value, offset: answer ? Number(answer.baseOffset) : null });
    }
  }

  report(result) {
    if (this.socket.writable) this.socket.write(`${JSON.stringify(result)}\n`);
  }
}

module.exports = { RemoteProducer };
