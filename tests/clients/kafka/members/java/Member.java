// A producer or a member of a group, with Kafka's own client; it is called as ../python_member.py is.

import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

final int PARTITIONS = 6;
volatile boolean stopped;

void main(String[] arguments) throws Exception {
    String action = arguments[1], topic = arguments[3];
    Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", arguments[2]));
    if (action.equals("consume")) {
        consume(config, topic);
        return;
    }
    if (action.startsWith("watch")) {
        watch(config, action, topic);
        return;
    }
    if (action.equals("relay")) relay(config, topic);
    String[] values = new String(System.in.readAllBytes()).split("\n");
    if (action.equals("transact")) config.put("transactional.id", topic);
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
        if (action.equals("produce")) {
            send(producer, topic, values);
            return;
        }
        producer.initTransactions();
        for (Runnable end : List.<Runnable>of(producer::abortTransaction, producer::commitTransaction)) {
            producer.beginTransaction();
            send(producer, topic, values);
            end.run();
        }
    }
}

void send(KafkaProducer<String, String> producer, String topic, String[] values) throws Exception {
    List<Future<?>> sent = new ArrayList<>();
    for (int n = 0; n < values.length; n++) {
        sent.add(producer.send(new ProducerRecord<>(topic, n % PARTITIONS, null, values[n])));
    }
    for (Future<?> each : sent) each.get();
}

void relay(Map<String, Object> config, String topic) {
    Map<String, Object> reading = new HashMap<>(config);
    reading.putAll(Map.of(
        "group.id", topic, "auto.offset.reset", "earliest", "enable.auto.commit", false,
        "heartbeat.interval.ms", 200, "session.timeout.ms", 120_000));
    config.put("transactional.id", topic);
    var consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer());
    var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
    consumer.subscribe(List.of(topic));
    producer.initTransactions();
    while (true) {
        for (var record : consumer.poll(Duration.ofMillis(200))) {
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(topic + "-copy", record.partition(), null, record.value()));
            var position = new OffsetAndMetadata(record.offset() + 1, record.leaderEpoch(), "");
            producer.sendOffsetsToTransaction(
                Map.of(new TopicPartition(topic, record.partition()), position), consumer.groupMetadata());
            producer.commitTransaction();
        }
    }
}

void watch(Map<String, Object> config, String action, String topic) {
    config.putAll(Map.of("group.id", topic, "auto.offset.reset", "earliest", "auto.commit.interval.ms", 200));
    if (action.equals("watch-classic")) config.put("heartbeat.interval.ms", 200);
    else config.put("group.protocol", "consumer");
    var listener = new ConsumerRebalanceListener() {
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) { report("assigned", partitions); }
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) { report("revoked", partitions); }
        public void onPartitionsLost(Collection<TopicPartition> partitions) { report("lost", partitions); }
    };
    sun.misc.Signal.handle(new sun.misc.Signal("TERM"), _ -> stopped = true);
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
        if (action.equals("watch-pattern")) consumer.subscribe(new SubscriptionPattern(topic + "x*"), listener);
        else consumer.subscribe(List.of(topic), listener);
        while (!stopped) {
            consumer.poll(Duration.ofMillis(200)).forEach(record -> IO.println("read " + record.value() + " 0"));
        }
    }
}

void report(String kind, Collection<TopicPartition> partitions) {
    for (var each : partitions) IO.println(kind + " " + each.partition() + " " + System.nanoTime());
}

void consume(Map<String, Object> config, String topic) {
    config.putAll(Map.of(
        "group.id", topic, "auto.offset.reset", "earliest", "isolation.level", "read_committed",
        "heartbeat.interval.ms", 200, "auto.commit.interval.ms", 200));
    sun.misc.Signal.handle(new sun.misc.Signal("TERM"), _ -> stopped = true);
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
        consumer.subscribe(List.of(topic));
        while (!stopped) {
            consumer.poll(Duration.ofMillis(200)).forEach(record -> IO.println(record.value()));
        }
    }
}
