// Keeps many leases alive on one connection of etcd's client, for two of their lifetimes, and says how many were lost.
//
//	leases URL COUNT SECONDS
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	v3 "go.etcd.io/etcd/client/v3"
)

const (
	// The client renews a lease three times in its life.
	rounds   = 6
	granters = 200
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	etcd := must(v3.NewFromURL(os.Args[1]))
	count := must(strconv.Atoi(os.Args[2]))
	seconds := must(strconv.Atoi(os.Args[3]))
	ctx := context.Background()

	var ended atomic.Int64
	var granted sync.WaitGroup
	for granter := 0; granter < granters; granter++ {
		granted.Add(1)
		go func() {
			defer granted.Done()
			for lease := 0; lease < count/granters; lease++ {
				renewals := must(etcd.KeepAlive(ctx, must(etcd.Grant(ctx, int64(seconds))).ID))
				go func() {
					for range renewals {
					}
					ended.Add(1)
				}()
			}
		}()
	}
	granted.Wait()

	for round := 1; round <= rounds; round++ {
		fmt.Println("round", round)
		time.Sleep(time.Duration(seconds) * time.Second / 3)
	}

	left := len(must(etcd.Leases(ctx)).Leases)
	fmt.Printf("lost: %d by the client, %d by the cluster\n", ended.Load(), count-left)
}
