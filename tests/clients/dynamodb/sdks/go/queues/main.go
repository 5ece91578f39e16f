// Passes messages through the SDK for Go, which verifies their checksums. Argument: endpoint.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sns"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
)

func must[T any](result T, err error) T {
	expect(err, nil)
	return result
}

func expect(found, wanted any) {
	if !reflect.DeepEqual(found, wanted) {
		panic(fmt.Sprintf("found %v, wanted %v", found, wanted))
	}
}

func expectError[T error](_ any, err error) {
	if wanted, ok := errors.AsType[T](err); !ok {
		panic(fmt.Sprintf("found %v, wanted %T", err, wanted))
	}
}

func main() {
	ctx, text := context.Background(), aws.String
	config := aws.Config{
		BaseEndpoint: text(os.Args[1]),
		Region:       "us-east-1",
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: "dummy", SecretAccessKey: "dummy"}, nil
		}),
	}
	queues, topics := sqs.NewFromConfig(config), sns.NewFromConfig(config)

	url := must(queues.CreateQueue(ctx, &sqs.CreateQueueInput{
		QueueName:  text("golang.fifo"),
		Attributes: map[string]string{"FifoQueue": "true", "ContentBasedDeduplication": "true"},
	})).QueueUrl
	receive := func() (bodies []string, messages []types.Message) {
		messages = must(queues.ReceiveMessage(ctx, &sqs.ReceiveMessageInput{
			QueueUrl: url, MaxNumberOfMessages: 10, WaitTimeSeconds: 20, MessageAttributeNames: []string{"All"},
		})).Messages
		for _, each := range messages {
			bodies = append(bodies, *each.Body)
		}
		return bodies, messages
	}
	fmt.Println("queue")

	label := types.MessageAttributeValue{DataType: text("Binary"), BinaryValue: []byte{0, 255}}
	sent := must(queues.SendMessageBatch(ctx, &sqs.SendMessageBatchInput{QueueUrl: url, Entries: []types.SendMessageBatchRequestEntry{
		{Id: text("a"), MessageBody: text("ação"), MessageGroupId: text("g"), MessageAttributes: map[string]types.MessageAttributeValue{"label": label}},
		{Id: text("b"), MessageBody: text("no group")},
		{Id: text("c"), MessageBody: text("second"), MessageGroupId: text("g")},
	}}))
	expect([]any{len(sent.Successful), *sent.Failed[0].Id, sent.Failed[0].SenderFault}, []any{2, "b", true})
	bodies, messages := receive()
	expect(bodies, []string{"ação", "second"})
	expect(messages[0].MessageAttributes["label"], label)
	fmt.Println("messages")

	must(queues.DeleteMessage(ctx, &sqs.DeleteMessageInput{QueueUrl: url, ReceiptHandle: messages[0].ReceiptHandle}))
	must(queues.ChangeMessageVisibility(ctx, &sqs.ChangeMessageVisibilityInput{QueueUrl: url, ReceiptHandle: messages[1].ReceiptHandle}))
	bodies, _ = receive()
	expect(bodies, []string{"second"})
	expectError[*types.ReceiptHandleIsInvalid](queues.DeleteMessage(ctx, &sqs.DeleteMessageInput{QueueUrl: url, ReceiptHandle: text("nonsense")}))
	fmt.Println("receipts")

	arn := must(queues.GetQueueAttributes(ctx, &sqs.GetQueueAttributesInput{QueueUrl: url, AttributeNames: []types.QueueAttributeName{"QueueArn"}})).Attributes["QueueArn"]
	topic := must(topics.CreateTopic(ctx, &sns.CreateTopicInput{Name: text("golang.fifo"), Attributes: map[string]string{"FifoTopic": "true"}})).TopicArn
	must(topics.Subscribe(ctx, &sns.SubscribeInput{TopicArn: topic, Protocol: text("sqs"), Endpoint: &arn, Attributes: map[string]string{"RawMessageDelivery": "true"}}))
	must(topics.Publish(ctx, &sns.PublishInput{TopicArn: topic, Message: text("news"), MessageGroupId: text("h"), MessageDeduplicationId: text("1")}))
	bodies, _ = receive()
	expect(bodies, []string{"news"})
	fmt.Println("topic")

	must(topics.DeleteTopic(ctx, &sns.DeleteTopicInput{TopicArn: topic}))
	must(queues.DeleteQueue(ctx, &sqs.DeleteQueueInput{QueueUrl: url}))
	expectError[*types.QueueDoesNotExist](queues.GetQueueUrl(ctx, &sqs.GetQueueUrlInput{QueueName: text("golang.fifo")}))
	fmt.Println("deletion")
}
