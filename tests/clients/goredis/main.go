// Workers write a total and release its lock in one of go-redis's pipelines.
//
//	order HOST:PORT ...
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

const workers, accounts, turns = 3, 8, 5

var ctx = context.Background()

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func add(client *redis.Client, account string) {
	lock := "lock:" + account
	for !must(client.SetNX(ctx, lock, 1, 0).Result()) {
	}
	total := must(client.HGet(ctx, account, "total").Int())
	pipeline := client.Pipeline()
	pipeline.HSet(ctx, account, "at", time.Now().UnixMilli())
	pipeline.Expire(ctx, account, time.Hour)
	pipeline.HGet(ctx, account, "at")
	pipeline.HSet(ctx, account, "total", total+1)
	pipeline.Del(ctx, lock)
	must(pipeline.Exec(ctx))
}

func main() {
	addresses := os.Args[1:]
	var clients []*redis.Client
	for number := range workers {
		// A retry would repeat a pipeline, and so release another worker's lock.
		clients = append(clients, redis.NewClient(&redis.Options{
			Addr: addresses[number%len(addresses)], MaxRetries: -1, ReadTimeout: time.Minute,
		}))
	}
	for number := range accounts {
		account := fmt.Sprint("account:", number)
		must(clients[0].HSet(ctx, account, "total", 0).Result())
		var group sync.WaitGroup
		for _, client := range clients {
			group.Go(func() {
				for range turns {
					add(client, account)
				}
			})
		}
		group.Wait()
		if total := must(clients[0].HGet(ctx, account, "total").Int()); total != workers*turns {
			log.Fatalf("%s has %d of %d updates", account, total, workers*turns)
		}
	}
}
