// Puts keys through all the given members with etcd's own client, which repeats no put, and reports progress and every failure.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const writers = 16

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(os.Args[1], ",")})
	if err != nil {
		panic(err)
	}

	var written int64
	for writer := 0; writer < writers; writer++ {
		go func(key string) {
			for {
				call, cancel := context.WithTimeout(context.Background(), time.Minute)
				_, err := client.Put(call, key, "")
				cancel()

				if err != nil {
					fmt.Println("failed:", err)
				} else if atomic.AddInt64(&written, 1)%100 == 0 {
					fmt.Println("100 more")
				}
			}
		}(fmt.Sprint(writer))
	}
	select {}
}
