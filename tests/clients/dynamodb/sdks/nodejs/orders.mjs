// Keeps orders through the SDK for JavaScript and its document client. Arguments: endpoint, table.json.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import {
  ConditionalCheckFailedException,
  DynamoDB,
  waitUntilTableExists,
  waitUntilTableNotExists,
} from "@aws-sdk/client-dynamodb";
import { DynamoDBDocument, paginateScan } from "@aws-sdk/lib-dynamodb";

const [endpoint, definition] = process.argv.slice(2);
const client = new DynamoDB({ endpoint });
const documents = DynamoDBDocument.from(client);
const TableName = "javascript";
const key = (id) => ({ customer: "ana", id });
const ids = (items) => items.map((item) => item.id);
const absent = { ConditionExpression: "attribute_not_exists(id)" };

await client.createTable({ TableName, ...JSON.parse(readFileSync(definition)) });
await waitUntilTableExists({ client, maxWaitTime: 60 }, { TableName });
const { Table } = await client.describeTable({ TableName });
assert.ok(Table.CreationDateTime > new Date(2020, 0));
console.log("table");

const order = {
  ...key(0),
  price: 9.5,
  large: 10n ** 37n + 1n,
  tags: new Set(["a", "ç"]),
  box: { list: [Uint8Array.of(255), null, true, ""] },
};
await documents.put({ TableName, Item: order });
const add = { UpdateExpression: "ADD price :n", ExpressionAttributeValues: { ":n": 1 } };
await Promise.all(Array.from({ length: 20 }, () => documents.update({ TableName, Key: key(0), ...add })));
assert.deepEqual((await documents.get({ TableName, Key: key(0) })).Item, { ...order, price: 29.5 });
console.log("items");

await assert.rejects(
  documents.put({ TableName, Item: key(0), ...absent, ReturnValuesOnConditionCheckFailure: "ALL_OLD" }),
  (error) => error instanceof ConditionalCheckFailedException && error.Item.price.N === "29.5",
);
console.log("condition");

const puts = Array.from({ length: 24 }, (_, index) => ({
  PutRequest: { Item: { ...key(index + 1), stage: index % 2 ? "paid" : "open" } },
}));
assert.deepEqual((await documents.batchWrite({ RequestItems: { [TableName]: puts } })).UnprocessedItems, {});
const found = await documents.batchGet({ RequestItems: { [TableName]: { Keys: [1, 24, 99].map(key) } } });
assert.deepEqual(ids(found.Responses[TableName]).sort(), [1, 24]);
console.log("batch");

const counts = [];
for await (const page of paginateScan({ client: documents, pageSize: 10 }, { TableName })) {
  counts.push(page.Count);
}
assert.deepEqual(counts, [10, 10, 5]);
console.log("pages");

const paid = await documents.query({
  TableName,
  IndexName: "by_stage",
  KeyConditionExpression: "stage = :stage AND id < :id",
  ExpressionAttributeValues: { ":stage": "paid", ":id": 7 },
  ScanIndexForward: false,
});
assert.deepEqual(ids(paid.Items), [6, 4, 2]);
console.log("index");

const TransactItems = [{ Delete: { TableName, Key: key(1) } }, { Put: { TableName, Item: key(31), ...absent } }];
await documents.transactWrite({ TransactItems });
const read = await documents.transactGet({ TransactItems: [1, 31].map((id) => ({ Get: { TableName, Key: key(id) } })) });
assert.deepEqual(read.Responses.map((each) => each.Item), [undefined, key(31)]);
await assert.rejects(documents.transactWrite({ TransactItems }), (error) => {
  assert.deepEqual(error.CancellationReasons.map((reason) => reason.Code), ["None", "ConditionalCheckFailed"]);
  return true;
});
console.log("transaction");

await client.deleteTable({ TableName });
await waitUntilTableNotExists({ client, maxWaitTime: 60 }, { TableName });
console.log("deletion");
