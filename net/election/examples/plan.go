// The ten lines of docs/guides/election.md, with etcd's own client.
//
//	go run plan.go 127.0.0.1:2379 10.0.0.7:80
package main

import (
	"context"
	"log"
	"os"
	"time"

	v3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx, endpoint, me := context.Background(), os.Args[1], os.Args[2]
	etcd, key := must(v3.NewFromURL(endpoint)), "scheduler/members/leader"
	claim := v3.OpPut(key, me, v3.WithLease(must(concurrency.NewSession(etcd, concurrency.WithTTL(10))).Lease()))
	won := &v3.TxnResponse{}
	for ; !won.Succeeded; time.Sleep(time.Second) {
		won = must(etcd.Txn(ctx).If(v3.Compare(v3.CreateRevision(key), "=", 0)).Then(claim).Commit())
	}
	guard := v3.Compare(v3.ModRevision(key), "=", won.Header.Revision)
	for must(etcd.Txn(ctx).If(guard).Then(v3.OpPut("plan", me)).Commit()).Succeeded {
		time.Sleep(time.Second)
	}
	log.Fatal("this member does not lead any more")
}
