// Repeatedly acquires and releases a lock with Go's api.Lock.
//
// usage: go-lock ADDRESS KEY TIMES
//
// On each grant it prints the key's modify index, preceded by "waits" if the lock was not free within 300 ms. It then
// reads a line (or the end of its input), unlocks, and prints "unlocked".
package main

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/hashicorp/consul/api"
)

func main() {
	if err := run(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(address, key, times string) error {
	count, err := strconv.Atoi(times)
	if err != nil {
		return err
	}
	client, err := api.NewClient(&api.Config{Address: address})
	if err != nil {
		return err
	}
	lines := bufio.NewScanner(os.Stdin)
	for i := 0; i < count; i++ {
		lock, err := acquire(client, key)
		if err != nil {
			return err
		}
		pair, _, err := client.KV().Get(key, &api.QueryOptions{RequireConsistent: true})
		if err != nil {
			return err
		}
		if pair == nil {
			return errors.New("the key of a held lock does not exist")
		}
		fmt.Println(pair.ModifyIndex)
		lines.Scan()
		if err := lock.Unlock(); err != nil {
			return err
		}
		fmt.Println("unlocked")
	}
	return nil
}

func acquire(client *api.Client, key string) (*api.Lock, error) {
	once, err := client.LockOpts(&api.LockOptions{Key: key, LockTryOnce: true, LockWaitTime: 300 * time.Millisecond})
	if err != nil {
		return nil, err
	}
	if lost, err := once.Lock(nil); lost != nil || err != nil {
		return once, err
	}
	fmt.Println("waits")
	lock, err := client.LockKey(key)
	if err != nil {
		return nil, err
	}
	_, err = lock.Lock(nil)
	return lock, err
}
