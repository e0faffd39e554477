// Checks a file of `leasehold torture --history` with Porcupine. The search is Porcupine's, but the model is ours.
// Run it through scripts/check-history.sh.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"sort"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// The exit codes.
const (
	accepted  = 0
	rejected  = 1
	undecided = 2
)

func main() {
	timeout := flag.Duration("timeout", 5*time.Minute, "the time limit for each name and space")
	flag.Parse()
	if flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "usage: scripts/check-history.sh [--timeout 5m] FILE")
		os.Exit(undecided)
	}
	file, err := os.Open(flag.Arg(0))
	if err != nil {
		fmt.Fprintf(os.Stderr, "%v; give a file of `leasehold torture --history`\n", err)
		os.Exit(undecided)
	}
	code, verdict := check(file, *timeout)
	fmt.Println(verdict)
	os.Exit(code)
}

// check returns the exit code and the verdict.
func check(history io.Reader, timeout time.Duration) (int, string) {
	partitions, err := readHistory(history)
	if err != nil {
		return undecided, fmt.Sprintf("undecided: %v; give a complete file of `leasehold torture --history`", err)
	}
	count := 0
	results := map[porcupine.CheckResult][]string{}
	for p, leases := range partitions {
		count += len(leases)
		result := porcupine.CheckOperationsTimeout(model, operationsOf(leases), timeout)
		results[result] = append(results[result], fmt.Sprintf("the %s of %q", p.space, p.name))
	}
	if illegal := results[porcupine.Illegal]; len(illegal) > 0 {
		return rejected, "rejected: no order of grants explains " + list(illegal)
	}
	if unknown := results[porcupine.Unknown]; len(unknown) > 0 {
		return undecided, fmt.Sprintf("undecided: %v was too short for %s; raise --timeout", timeout, list(unknown))
	}
	return accepted, fmt.Sprintf("accepted: %d leases", count)
}

func list(items []string) string {
	sort.Strings(items)
	return strings.Join(items, ", ")
}
