package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Lock is one lock of a peer. A task has its own.
type Lock interface {
	Lock(context.Context) error
	Unlock(context.Context) error
}

// Worker obeys the orders of the protocol with the locks of a peer.
type Worker struct {
	features map[string]Feature
	// held has what take has acquired.
	held []Lock
}

func (worker *Worker) run() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		answer, err := worker.obey(lines.Text())
		if err != nil {
			answer = "failed " + strings.ReplaceAll(err.Error(), "\n", " ")
		}
		fmt.Println(answer)
	}
}

func (worker *Worker) obey(line string) (string, error) {
	var word, prefix string
	fmt.Sscan(line, &word)
	switch word {
	case "cycle":
		var tasks, names int
		var seconds float64
		if _, err := fmt.Sscan(line, &word, &tasks, &names, &seconds, &prefix); err != nil {
			return "", err
		}
		return worker.cycle(tasks, names, seconds, prefix)
	case "contend":
		var seconds, work float64
		if _, err := fmt.Sscan(line, &word, &seconds, &work, &prefix); err != nil {
			return "", err
		}
		return contend(worker.features["lock"](prefix), duration(seconds), duration(work))
	case "take":
		return worker.take(line)
	case "give":
		return worker.give(line)
	}
	return "", fmt.Errorf("unknown command %q", word)
}

func duration(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }

// all runs tasks beside each other; the first error of one of them.
func all(tasks int, run func(task int) error) error {
	var group sync.WaitGroup
	failures := make(chan error, tasks)
	for task := range tasks {
		group.Add(1)
		go func() {
			defer group.Done()
			if err := run(task); err != nil {
				failures <- err
			}
		}()
	}
	group.Wait()
	close(failures)
	return <-failures
}

func (worker *Worker) cycle(tasks, names int, seconds float64, prefix string) (string, error) {
	start := time.Now()
	until := start.Add(duration(seconds))
	holders := make([]atomic.Int64, names)
	waits := make([][]time.Duration, tasks)
	var changes atomic.Int64
	err := all(tasks, func(task int) error {
		lock := worker.features["lock"](fmt.Sprintf("%s-%d", prefix, task%names))
		for time.Now().Before(until) {
			asked := time.Now()
			if err := lock.Lock(context.Background()); err != nil {
				return err
			}
			waits[task] = append(waits[task], time.Since(asked))
			if holders[task%names].Swap(int64(task+1)) != int64(task+1) {
				changes.Add(1)
			}
			if err := lock.Unlock(context.Background()); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	var answer strings.Builder
	fmt.Fprintf(&answer, "cycled %f %d", time.Since(start).Seconds(), changes.Load())
	for _, own := range waits {
		for _, wait := range own {
			fmt.Fprintf(&answer, " %d", wait.Nanoseconds())
		}
	}
	return answer.String(), nil
}

func contend(lock Lock, length, work time.Duration) (string, error) {
	start := time.Now()
	answer := []byte("contended")
	for time.Since(start) < length {
		asked := time.Now()
		if err := lock.Lock(context.Background()); err != nil {
			return "", err
		}
		granted := time.Now()
		if time.Since(start) < length {
			time.Sleep(work)
		}
		if err := lock.Unlock(context.Background()); err != nil {
			return "", err
		}
		answer = fmt.Appendf(answer, " %de-6 %de-6", asked.UnixMicro(), granted.UnixMicro())
	}
	return string(answer), nil
}
