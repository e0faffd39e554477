package main

import (
	"context"
	"fmt"
	"time"
)

// Feature makes one lock of a feature, by its name in the protocol.
type Feature func(name string) Lock

// take acquires one lock per call, all at once, and keeps them for give.
func (worker *Worker) take(line string) (string, error) {
	var word, name, prefix string
	var size, calls, names int
	var limit float64
	if _, err := fmt.Sscan(line, &word, &name, &size, &prefix, &calls, &names, &limit); err != nil {
		return "", err
	}
	feature, ok := worker.features[name]
	if !ok {
		return "", fmt.Errorf("there is no feature %q", name)
	}
	locks := make([]Lock, calls)
	for call := range locks {
		locks[call] = feature(fmt.Sprintf("%s-%d", prefix, call%names))
	}
	acquired, answer, err := together(locks, Lock.Lock, duration(limit))
	worker.held = append(worker.held, acquired...)
	return answer, err
}

func (worker *Worker) give(line string) (string, error) {
	var word string
	var limit float64
	if _, err := fmt.Sscan(line, &word, &limit); err != nil {
		return "", err
	}
	_, answer, err := together(worker.held, Lock.Unlock, duration(limit))
	worker.held = nil
	return answer, err
}

// together runs a step on each lock until all have ended or the limit has passed. It returns the locks whose step
// succeeded, and the reply.
func together(locks []Lock, step func(Lock, context.Context) error, limit time.Duration) ([]Lock, string, error) {
	type outcome struct {
		lock Lock
		err  error
	}
	start := time.Now()
	outcomes := make(chan outcome, len(locks))
	for _, lock := range locks {
		go func() { outcomes <- outcome{lock, step(lock, context.Background())} }()
	}
	var succeeded []Lock
	var failures []error
	deadline := time.After(limit)
	unfinished := len(locks)
	for isOver := false; unfinished > 0 && !isOver; {
		select {
		case ended := <-outcomes:
			unfinished--
			if ended.err == nil {
				succeeded = append(succeeded, ended.lock)
			} else {
				failures = append(failures, ended.err)
			}
		case <-deadline:
			isOver = true
		}
	}
	if len(locks) > 0 && len(failures) == len(locks) {
		return nil, "", failures[0]
	}
	return succeeded, fmt.Sprintf("done %f %d %d", time.Since(start).Seconds(), len(failures), unfinished), nil
}
