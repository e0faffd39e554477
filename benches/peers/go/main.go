// The worker for redsync and etcd's concurrency.Mutex and Election; see benches/stores/worker.rs.
//
// usage: lock-peers redsync|etcd-concurrency ADDRESS TTL_SECONDS
package main

import (
	"context"
	"fmt"
	"math"
	"os"
	"runtime/debug"
	"strconv"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func main() {
	if err := run(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(peer, address, seconds string) error {
	ttl, err := strconv.Atoi(seconds)
	if err != nil {
		return err
	}
	switch peer {
	case "redsync":
		return serve("github.com/go-redsync/redsync/v4", map[string]Feature{"lock": redsyncLocks(address, ttl)})
	case "etcd-concurrency":
		features, err := etcdFeatures(address, ttl)
		if err != nil {
			return err
		}
		return serve("go.etcd.io/etcd/client/v3", features)
	}
	return fmt.Errorf("there is no peer %q", peer)
}

func serve(module string, features map[string]Feature) error {
	build, _ := debug.ReadBuildInfo()
	for _, dependency := range build.Deps {
		if dependency.Path == module {
			fmt.Println("ready", dependency.Version)
		}
	}
	(&Worker{features: features}).run()
	return nil
}

type redsyncLock struct{ mutex *redsync.Mutex }

func (lock redsyncLock) Lock(ctx context.Context) error { return lock.mutex.LockContext(ctx) }

func (lock redsyncLock) Unlock(ctx context.Context) error {
	_, err := lock.mutex.UnlockContext(ctx)
	return err
}

func redsyncLocks(address string, ttl int) func(string) Lock {
	locks := redsync.New(goredis.NewPool(redis.NewClient(&redis.Options{Addr: address})))
	expiry := redsync.WithExpiry(time.Duration(ttl) * time.Second)
	return func(name string) Lock {
		// It waits as long as it takes; the delay between two tries is its own.
		return redsyncLock{locks.NewMutex(name, expiry, redsync.WithTries(math.MaxInt32))}
	}
}

type etcdElection struct{ election *concurrency.Election }

func (lock etcdElection) Lock(ctx context.Context) error {
	return lock.election.Campaign(ctx, "leader")
}

func (lock etcdElection) Unlock(ctx context.Context) error { return lock.election.Resign(ctx) }

func etcdFeatures(address string, ttl int) (map[string]Feature, error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, DialTimeout: 30 * time.Second})
	if err != nil {
		return nil, err
	}
	session, err := concurrency.NewSession(client, concurrency.WithTTL(ttl))
	return map[string]Feature{
		"lock":     func(name string) Lock { return concurrency.NewMutex(session, name) },
		"election": func(name string) Lock { return etcdElection{concurrency.NewElection(session, name)} },
	}, err
}
