// Campaigns in, or observes, an election that uses etcd's own recipe, concurrency.Election.
//
// usage: election ENDPOINTS NAME campaign VALUE
//
// Prints "elected" when it is elected. Then it runs each input line, "proclaim VALUE" or "resign", and prints the
// command's name when it has completed.
//
// usage: election ENDPOINTS NAME observe
//
// Prints "observing", and then each published value.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func main() {
	if err := run(os.Args[1], os.Args[2], os.Args[3:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(endpoints, name string, args []string) error {
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   strings.Split(endpoints, ","),
		DialTimeout: 30 * time.Second,
	})
	if err != nil {
		return err
	}
	defer client.Close()
	session, err := concurrency.NewSession(client)
	if err != nil {
		return err
	}
	defer session.Close()
	election := concurrency.NewElection(session, name)
	if args[0] == "observe" {
		fmt.Println("observing")
		for shown := range election.Observe(context.Background()) {
			fmt.Println(string(shown.Kvs[0].Value))
		}
		return nil
	}
	if err := election.Campaign(context.Background(), args[1]); err != nil {
		return err
	}
	fmt.Println("elected")
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		command, value, _ := strings.Cut(lines.Text(), " ")
		if command == "proclaim" {
			err = election.Proclaim(context.Background(), value)
		} else {
			err = election.Resign(context.Background())
		}
		if err != nil {
			return err
		}
		fmt.Println(command)
	}
	return nil
}
