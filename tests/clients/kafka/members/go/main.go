// A producer or a member of a group, with franz-go or sarama; it is called as ../python_member.py is.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

const partitions = 6
const quick = 200 * time.Millisecond

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func lines() []string {
	text, err := io.ReadAll(os.Stdin)
	must(err)
	return strings.Fields(string(text))
}

func franzConsume(ctx context.Context, brokers []string, topic string) {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(brokers...), kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.HeartbeatInterval(quick),
		kgo.AutoCommitInterval(quick), kgo.GreedyAutoCommit(),
	)
	must(err)
	defer client.Close()
	for {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return
		}
		must(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println(string(record.Value)) })
	}
}

func franzProduce(ctx context.Context, brokers []string, topic string, transacts bool) {
	options := []kgo.Opt{kgo.SeedBrokers(brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner())}
	if transacts {
		options = append(options, kgo.TransactionalID(topic))
	}
	client, err := kgo.NewClient(options...)
	must(err)
	defer client.Close()
	values := lines()
	send := func() {
		var records []*kgo.Record
		for n, value := range values {
			records = append(records, &kgo.Record{Topic: topic, Partition: int32(n % partitions), Value: []byte(value)})
		}
		must(client.ProduceSync(ctx, records...).FirstErr())
	}
	if !transacts {
		send()
		return
	}
	for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		must(client.BeginTransaction())
		send()
		must(client.EndTransaction(ctx, end))
	}
}

type printer struct{}

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		fmt.Println(string(message.Value))
		session.MarkMessage(message, "")
	}
	return nil
}

func saramaConsume(ctx context.Context, brokers []string, topic string) {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Offsets.AutoCommit.Interval = quick
	config.Consumer.Group.Heartbeat.Interval = quick
	config.Consumer.Group.Rebalance.Retry.Backoff = quick
	group, err := sarama.NewConsumerGroup(brokers, topic, config)
	must(err)
	for ctx.Err() == nil {
		if err := group.Consume(ctx, []string{topic}, printer{}); ctx.Err() == nil {
			must(err)
		}
	}
	must(group.Close())
}

func saramaProduce(brokers []string, topic string, transacts bool) {
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	if transacts { // Sarama demands the other three settings of a transactional producer.
		config.Producer.Transaction.ID = topic
		config.Producer.Idempotent = true
		config.Producer.RequiredAcks = sarama.WaitForAll
		config.Net.MaxOpenRequests = 1
	}
	producer, err := sarama.NewSyncProducer(brokers, config)
	must(err)
	values := lines()
	send := func() {
		var messages []*sarama.ProducerMessage
		for n, value := range values {
			messages = append(messages, &sarama.ProducerMessage{Topic: topic, Partition: int32(n % partitions), Value: sarama.StringEncoder(value)})
		}
		must(producer.SendMessages(messages))
	}
	if transacts {
		for _, end := range []func() error{producer.AbortTxn, producer.CommitTxn} {
			must(producer.BeginTxn())
			send()
			must(end())
		}
	} else {
		send()
	}
	must(producer.Close())
}

func main() {
	client, action, brokers, topic := os.Args[1], os.Args[2], strings.Split(os.Args[3], ","), os.Args[4]
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	switch {
	case client == "franz-go" && action == "consume":
		franzConsume(ctx, brokers, topic)
	case client == "franz-go":
		franzProduce(ctx, brokers, topic, action == "transact")
	case action == "consume":
		saramaConsume(ctx, brokers, topic)
	default:
		saramaProduce(brokers, topic, action == "transact")
	}
}
