// A writer or a reader with a login of its own, in the background. tests/lab/flows.py says what it does and logs.
'use strict';

const fs = require('fs');
const { setTimeout: sleep } = require('timers/promises');
const { Kafka, Partitioners, logLevel } = require('kafkajs');

function security({ authority, identity, mechanism, user, password, token }) {
  const pem = identity && fs.readFileSync(identity);
  return {
    ssl: authority && { ca: [fs.readFileSync(authority)], key: pem, cert: pem },
    sasl: mechanism && {
      mechanism: mechanism.toLowerCase(), username: user, password, oauthBearerProvider: async () => ({ value: token }),
    },
  };
}

class Flow {
  constructor(request) {
    this.request = request;
    this.kafka = new Kafka({
      brokers: request.bootstrap.split(','),
      ...security(request.login),
      connectionTimeout: 10_000,
      // With its default of ten seconds it would authenticate before every request of a short session.
      reauthenticationThreshold: 1000,
      logLevel: logLevel.ERROR,
      logCreator: () => ({ log }) => this.say('notice', { text: `${log.message} ${log.error ?? ''}` }),
    });
  }

  async run() {
    try {
      await (this.request.role === 'writer' ? this.write() : this.read());
    } catch (error) {
      this.failed(error);
    }
    this.say('end', {});
  }

  async write() {
    const { topic, partitions, tag, size, burst, pause_ms: pause, patience_ms: patience } = this.request;
    // It has no limit of time: so many tries, each after at most half a second, take about as long.
    const retry = { retries: Math.ceil(patience / 1000), initialRetryTime: 100, maxRetryTime: 500 };
    const producer = this.kafka.producer({ idempotent: true, retry, createPartitioner: Partitioners.DefaultPartitioner });
    try {
      await producer.connect();
      for (let count = 0; this.goesOn(); await sleep(pause)) {
        const began = performance.now();
        const numbers = Array.from({ length: burst }, () => count++);
        const messages = numbers.map((number) => ({ partition: number % partitions, value: `${tag} ${number}`.padEnd(size) }));
        await producer.send({ topic, messages });
        this.say('acknowledged', { count, took: (performance.now() - began) / 1000 });
      }
    } finally {
      await producer.disconnect();
    }
  }

  async read() {
    const consumer = this.kafka.consumer({ groupId: this.request.group, maxWaitTimeInMs: 100 });
    consumer.on('consumer.crash', ({ payload }) => payload.restart || this.failed(payload.error));
    try {
      await consumer.connect();
      await consumer.subscribe({ topic: this.request.topic, fromBeginning: true });
      await consumer.run({
        eachMessage: async ({ partition, message }) => {
          this.say('read', { partition, offset: Number(message.offset), value: message.value.toString().trim() });
        },
      });
      while (this.goesOn()) await sleep(50);
    } finally {
      await consumer.disconnect();
    }
  }

  goesOn() {
    return !fs.existsSync(this.request.stop);
  }

  failed(error) {
    this.say('error', { text: `${error.name}: ${error.message}` });
  }

  say(event, fields) {
    fs.appendFileSync(this.request.log, `${JSON.stringify({ event, at: Date.now() / 1000, ...fields })}\n`);
  }
}

module.exports = { Flow };
