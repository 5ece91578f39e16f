// go-redis's side of ../test_failover.py: it appends jobs to a list, and reads them back.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

var key = "go-redis:" + os.Getenv("QUEUE")

func note(name string, number any) {
	file, err := os.OpenFile(name, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		log.Fatal(err)
	}
	defer file.Close()
	fmt.Fprintln(file, number)
}

func send(client *redis.Client) {
	for number := 0; ; number++ {
		if _, err := os.Stat("stop"); err == nil {
			note("stopped", number)
			return
		}
		if err := client.RPush(context.Background(), key, number).Err(); err != nil {
			log.Print(err)
		} else {
			note("acknowledged", number)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func main() {
	authority, err := os.ReadFile(os.Getenv("AUTHORITY"))
	if err != nil {
		log.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	var sentinels []string
	for host := range strings.FieldsSeq(os.Getenv("HOSTS")) {
		sentinels = append(sentinels, host+":"+os.Getenv("PORT"))
	}
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName:       "mymaster",
		SentinelAddrs:    sentinels,
		Username:         os.Getenv("LOGIN"),
		Password:         os.Getenv("PASSWORD"),
		SentinelUsername: os.Getenv("LOGIN"),
		SentinelPassword: os.Getenv("PASSWORD"),
		TLSConfig:        &tls.Config{RootCAs: roots},
	})
	go send(client)
	for read := int64(0); ; time.Sleep(500 * time.Millisecond) {
		numbers, err := client.LRange(context.Background(), key, read, -1).Result()
		if err != nil {
			log.Print(err)
		}
		for _, number := range numbers {
			note("done", number)
			read++
		}
	}
}
