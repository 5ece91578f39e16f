// Keeps orders through the SDK for Go. Arguments: endpoint, table.json.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/feature/dynamodb/attributevalue"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"
)

type order struct {
	Customer string   `dynamodbav:"customer"`
	ID       int      `dynamodbav:"id"`
	Stage    string   `dynamodbav:"stage,omitempty"`
	Price    float64  `dynamodbav:"price,omitempty"`
	Tags     []string `dynamodbav:"tags,stringset,omitempty"`
	Label    []byte   `dynamodbav:"label,omitempty"`
}

type item = map[string]types.AttributeValue

func must[T any](result T, err error) T {
	expect(err, nil)
	return result
}

func expect(found, wanted any) {
	if !reflect.DeepEqual(found, wanted) {
		panic(fmt.Sprintf("found %v, wanted %v", found, wanted))
	}
}

func marshal(value any) item { return must(attributevalue.MarshalMap(value)) }

func key(id int) item { return marshal(order{Customer: "ana", ID: id}) }

func unmarshal(found item) (result order) {
	expect(attributevalue.UnmarshalMap(found, &result), nil)
	return result
}

func ids(items []item) (result []int) {
	for _, each := range items {
		result = append(result, unmarshal(each).ID)
	}
	return result
}

func main() {
	ctx, name := context.Background(), "golang"
	absent := aws.String("attribute_not_exists(id)")
	db := dynamodb.New(dynamodb.Options{
		BaseEndpoint: aws.String(os.Args[1]),
		Region:       "us-east-1",
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: "dummy", SecretAccessKey: "dummy"}, nil
		}),
	})

	definition := dynamodb.CreateTableInput{TableName: &name}
	expect(json.Unmarshal(must(os.ReadFile(os.Args[2])), &definition), nil)
	must(db.CreateTable(ctx, &definition))
	describe := &dynamodb.DescribeTableInput{TableName: &name}
	described := must(dynamodb.NewTableExistsWaiter(db).WaitForOutput(ctx, describe, time.Minute))
	expect(described.Table.GlobalSecondaryIndexes[0].IndexStatus, types.IndexStatusActive)
	fmt.Println("table")

	first := order{Customer: "ana", Price: 9.5, Tags: []string{"a", "ç"}, Label: []byte{255}}
	must(db.PutItem(ctx, &dynamodb.PutItemInput{TableName: &name, Item: marshal(first)}))
	must(db.UpdateItem(ctx, &dynamodb.UpdateItemInput{
		TableName:                 &name,
		Key:                       key(0),
		UpdateExpression:          aws.String("ADD price :n"),
		ExpressionAttributeValues: marshal(map[string]int{":n": 1}),
	}))
	first.Price++
	expect(unmarshal(must(db.GetItem(ctx, &dynamodb.GetItemInput{TableName: &name, Key: key(0)})).Item), first)
	fmt.Println("items")

	_, err := db.PutItem(ctx, &dynamodb.PutItemInput{
		TableName:                           &name,
		Item:                                key(0),
		ConditionExpression:                 absent,
		ReturnValuesOnConditionCheckFailure: types.ReturnValuesOnConditionCheckFailureAllOld,
	})
	var failed *types.ConditionalCheckFailedException
	expect(errors.As(err, &failed), true)
	expect(failed.ErrorMessage(), "The conditional request failed")
	expect(unmarshal(failed.Item), first)
	fmt.Println("condition")

	var puts []types.WriteRequest
	for id := 1; id <= 24; id++ {
		each := order{Customer: "ana", ID: id, Stage: []string{"paid", "open"}[id%2]}
		puts = append(puts, types.WriteRequest{PutRequest: &types.PutRequest{Item: marshal(each)}})
	}
	writes := &dynamodb.BatchWriteItemInput{RequestItems: map[string][]types.WriteRequest{name: puts}}
	expect(len(must(db.BatchWriteItem(ctx, writes)).UnprocessedItems), 0)
	keys := map[string]types.KeysAndAttributes{name: {Keys: []item{key(24), key(99)}}}
	found := must(db.BatchGetItem(ctx, &dynamodb.BatchGetItemInput{RequestItems: keys}))
	expect(ids(found.Responses[name]), []int{24})
	fmt.Println("batch")

	var counts []int32
	pages := dynamodb.NewScanPaginator(db, &dynamodb.ScanInput{TableName: &name, Limit: aws.Int32(10)})
	for pages.HasMorePages() {
		counts = append(counts, must(pages.NextPage(ctx)).Count)
	}
	expect(counts, []int32{10, 10, 5})
	fmt.Println("pages")

	paid := must(db.Query(ctx, &dynamodb.QueryInput{
		TableName:                 &name,
		IndexName:                 aws.String("by_stage"),
		KeyConditionExpression:    aws.String("stage = :stage AND id < :id"),
		ExpressionAttributeValues: marshal(map[string]any{":stage": "paid", ":id": 7}),
		ScanIndexForward:          aws.Bool(false),
	}))
	expect(ids(paid.Items), []int{6, 4, 2})
	fmt.Println("index")

	transact := func() error {
		_, err := db.TransactWriteItems(ctx, &dynamodb.TransactWriteItemsInput{
			TransactItems: []types.TransactWriteItem{
				{Delete: &types.Delete{TableName: &name, Key: key(1)}},
				{Put: &types.Put{TableName: &name, Item: key(31), ConditionExpression: absent}},
			},
		})
		return err
	}
	expect(transact(), nil)
	expect(len(must(db.GetItem(ctx, &dynamodb.GetItemInput{TableName: &name, Key: key(1)})).Item), 0)
	var canceled *types.TransactionCanceledException
	expect(errors.As(transact(), &canceled), true)
	expect(*canceled.CancellationReasons[0].Code, "None")
	expect(*canceled.CancellationReasons[1].Code, "ConditionalCheckFailed")
	fmt.Println("transaction")

	must(db.DeleteTable(ctx, &dynamodb.DeleteTableInput{TableName: &name}))
	expect(dynamodb.NewTableNotExistsWaiter(db).Wait(ctx, describe, time.Minute), nil)
	fmt.Println("deletion")
}
