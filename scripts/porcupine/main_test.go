package main

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const (
	lock    = `"lock"`
	write   = `"write"`
	read    = `"read"`
	ofTwo   = `{"permit":2}`
	ofThree = `{"permit":3}`
)

// held returns the line of a lease that is never released. Times are in seconds.
func held(holder, share string, token, invoked, returned, expires int) string {
	return fmt.Sprintf(`{"lease":{"lease":{"name":"job","realm":"first","holder":%q,"conversions":0,"lease":{`+
		`"token":%d,"share":%s,"was_downgraded":false,"invoked":{"secs":%d},"returned":{"secs":%d},`+
		`"expires":{"secs":%d},"released":null,"believed_until":{"secs":0}}}}}`+"\n",
		holder, token, share, invoked, returned, expires)
}

var (
	releasedAtThree = strings.NewReplacer("null", `{"secs":3}`).Replace
	validUntilSix   = strings.NewReplacer(`until":{"secs":0}`, `until":{"secs":6}`).Replace
	downgraded      = strings.NewReplacer("false", "true", `"conversions":0`, `"conversions":1`).Replace
	inAnotherRealm  = strings.NewReplacer("first", "second").Replace
	ofAnotherName   = strings.NewReplacer("job", "other").Replace
)

func TestVerdicts(t *testing.T) {
	// Each of these is held from 2 s to 9 s, with token 5.
	writer := held("a", write, 5, 1, 2, 9)
	reader := held("a", read, 5, 1, 2, 9)
	permits := func(first, second string) string {
		return held("a", first, 5, 1, 2, 9) + held("b", second, 5, 1, 2, 9)
	}
	during := func(share string, token int) string { return held("c", share, token, 4, 5, 20) }
	after := func(share string, token int) string { return held("c", share, token, 10, 11, 20) }

	for expected, histories := range map[int]map[string]string{
		accepted: {
			"a grant after an expiry":      writer + after(lock, 6),
			"a grant after a release":      writer + releasedAtThree(writer) + during(lock, 6),
			"a waiter":                     writer + held("c", lock, 6, 0, 10, 20),
			"a reply after its expiry":     writer + held("c", lock, 4, 0, 5, 0),
			"readers with one token":       reader + during(read, 5),
			"a downgrade":                  releasedAtThree(writer) + downgraded(held("a", read, 5, 3, 4, 9)),
			"a full semaphore":             permits(ofThree, ofThree) + during(ofThree, 6),
			"a permit beside a lock":       writer + during(ofTwo, 1),
			"another name":                 writer + ofAnotherName(during(lock, 1)),
			"a small token of a new realm": writer + inAnotherRealm(after(lock, 1)),
		},
		rejected: {
			"an overlap":                     writer + during(lock, 6),
			"an overlap across realms":       writer + inAnotherRealm(during(lock, 6)),
			"an overlap before a conversion": writer + during(read, 6) + downgraded(held("a", read, 5, 9, 10, 20)),
			"a guard that stays valid":       validUntilSix(releasedAtThree(writer)) + during(lock, 6),
			"an expired grant in a lease":    writer + held("c", lock, 6, 4, 5, 0),
			"a writer beside a reader":       reader + during(write, 6),
			"more than the new limit":        permits(ofThree, ofThree) + during(ofTwo, 6),
			"more than a holder's limit":     permits(ofTwo, ofThree) + during(ofThree, 6),
			"a falling token":                writer + after(lock, 4),
			"a repeated token":               writer + after(lock, 5),
			"a writer with a reader's token": reader + after(write, 5),
			"a reader with a writer's token": writer + after(read, 5),
		},
		undecided: {
			"no leases":        `{"fault":{}}`,
			"a truncated line": writer + writer[:40],
			"an unknown line":  writer + `{"grant":{}}`,
			"an unknown share": during(`"intent"`, 1),
			"a missing time":   strings.Replace(writer, "expires", "ends", 1),
		},
	} {
		for name, history := range histories {
			if code, verdict := check(strings.NewReader(history), time.Minute); code != expected {
				t.Errorf("%s: expected exit code %d, got %s", name, expected, verdict)
			}
		}
	}
}

func TestTimeoutIsNoPass(t *testing.T) {
	// Before it can reject the writer, the search must try every subset of the readers.
	history := held("writer", write, 2, 3, 4, 9)
	for reader := 0; reader < 60; reader++ {
		history += held(fmt.Sprint(reader), read, 1, 1, 2, 9)
	}
	code, verdict := check(strings.NewReader(history), 10*time.Millisecond)
	if code != undecided || !strings.Contains(verdict, "--timeout") {
		t.Errorf("expected a timeout, got %s", verdict)
	}
}
