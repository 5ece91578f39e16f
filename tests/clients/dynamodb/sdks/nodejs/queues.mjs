// Passes messages through the SDK for JavaScript, which verifies their checksums. Argument: endpoint.
import assert from "node:assert/strict";
import { SNS } from "@aws-sdk/client-sns";
import { QueueDoesNotExist, ReceiptHandleIsInvalid, SQS } from "@aws-sdk/client-sqs";

const [endpoint] = process.argv.slice(2);
const [sqs, sns] = [new SQS({ endpoint }), new SNS({ endpoint })];

const { QueueUrl } = await sqs.createQueue({ QueueName: "javascript" });
const receive = async () => {
  const wanted = { MaxNumberOfMessages: 10, WaitTimeSeconds: 20, MessageAttributeNames: ["All"] };
  return (await sqs.receiveMessage({ QueueUrl, ...wanted })).Messages;
};
const bodies = (messages) => messages.map((message) => message.Body);
console.log("queue");

const MessageAttributes = { label: { DataType: "Binary", BinaryValue: new Uint8Array([0, 255]) } };
const waiting = receive();
const { Successful, Failed } = await sqs.sendMessageBatch({
  QueueUrl,
  Entries: [
    { Id: "a", MessageBody: "ação", MessageAttributes },
    { Id: "b", MessageBody: "too late", DelaySeconds: 901 },
    { Id: "c", MessageBody: "second" },
  ],
});
assert.deepEqual([Successful.length, Failed[0].Id, Failed[0].SenderFault], [2, "b", true]);
const [first, second] = await waiting;
assert.deepEqual(bodies([first, second]), ["ação", "second"]);
assert.deepEqual(first.MessageAttributes, MessageAttributes);
console.log("messages");

await sqs.deleteMessage({ QueueUrl, ReceiptHandle: first.ReceiptHandle });
await sqs.changeMessageVisibility({ QueueUrl, ReceiptHandle: second.ReceiptHandle, VisibilityTimeout: 0 });
assert.deepEqual(bodies(await receive()), ["second"]);
await assert.rejects(sqs.deleteMessage({ QueueUrl, ReceiptHandle: "nonsense" }), ReceiptHandleIsInvalid);
console.log("receipts");

const { Attributes } = await sqs.getQueueAttributes({ QueueUrl, AttributeNames: ["QueueArn"] });
const { TopicArn } = await sns.createTopic({ Name: "javascript" });
await sns.subscribe({ TopicArn, Protocol: "sqs", Endpoint: Attributes.QueueArn });
const { MessageId } = await sns.publish({ TopicArn, Message: "news & <more>" });
const envelope = JSON.parse((await receive())[0].Body);
assert.deepEqual([envelope.MessageId, envelope.Message], [MessageId, "news & <more>"]);
console.log("topic");

await sns.deleteTopic({ TopicArn });
await sqs.deleteQueue({ QueueUrl });
await assert.rejects(sqs.getQueueUrl({ QueueName: "javascript" }), QueueDoesNotExist);
console.log("deletion");
