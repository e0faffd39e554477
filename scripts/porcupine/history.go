package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
)

// A conversion ends a holder's lease, and begins its next one.
type leaseID struct {
	holder      string
	conversions int
}

// Leases of different partitions never conflict.
type partition struct {
	name, space string
}

// Times are in nanoseconds, on the clock that all workers share.
type lease struct {
	id        leaseID
	partition partition
	realm     string
	token     uint64
	// The number of holders that it allows, including itself.
	limit             int
	wasDowngraded     bool
	invoked, returned int64
	// The store had to keep it until then.
	heldUntil int64
}

func (l lease) isExclusive() bool { return l.limit == 1 }

func (l lease) wasValid() bool { return l.heldUntil > l.returned }

// A line of the file has one of these fields.
type line struct {
	Lease        *struct{ Lease observation }
	Write, Fault json.RawMessage
}

type observation struct {
	Name, Realm, Holder string
	Conversions         int
	Lease               struct {
		Token                                uint64
		Share                                json.RawMessage
		WasDowngraded                        bool `json:"was_downgraded"`
		Invoked, Returned, Expires, Released *timestamp
		ValidUntil                           *timestamp `json:"believed_until"`
	}
}

type timestamp struct{ Secs, Nanos int64 }

func (t timestamp) nanoseconds() int64 { return t.Secs*1e9 + t.Nanos }

// readHistory returns the leases of each partition. A worker reports a lease repeatedly, and its last line counts.
func readHistory(file io.Reader) (map[partition][]lease, error) {
	latest := map[leaseID]lease{}
	lines := bufio.NewScanner(file)
	for number := 1; lines.Scan(); number++ {
		l, err := parseLine(lines.Bytes())
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
		if l != nil {
			latest[l.id] = *l
		}
	}
	if err := lines.Err(); err != nil {
		return nil, err
	}
	if len(latest) == 0 {
		return nil, errors.New("it has no leases")
	}
	partitions := map[partition][]lease{}
	for _, l := range latest {
		partitions[l.partition] = append(partitions[l.partition], l)
	}
	return partitions, nil
}

// parseLine returns nil for a write or a fault.
func parseLine(text []byte) (*lease, error) {
	var parsed line
	if err := json.Unmarshal(text, &parsed); err != nil {
		return nil, err
	}
	if parsed.Lease != nil {
		return parsed.Lease.Lease.toLease()
	}
	if parsed.Write == nil && parsed.Fault == nil {
		return nil, errors.New("expected a lease, a write or a fault")
	}
	return nil, nil
}

func (o observation) toLease() (*lease, error) {
	seen := o.Lease
	// With zeros for missing fields, an overlap would pass.
	if o.Holder == "" || seen.Invoked == nil || seen.Returned == nil || seen.Expires == nil || seen.ValidUntil == nil {
		return nil, errors.New("the lease lacks its holder or one of its times")
	}
	space, limit, err := parseShare(seen.Share)
	if err != nil {
		return nil, err
	}
	heldUntil := seen.Expires.nanoseconds()
	if seen.Released != nil && seen.Released.nanoseconds() < heldUntil {
		heldUntil = seen.Released.nanoseconds()
	}
	if seen.ValidUntil.nanoseconds() > heldUntil {
		heldUntil = seen.ValidUntil.nanoseconds()
	}
	return &lease{
		id:            leaseID{o.Holder, o.Conversions},
		partition:     partition{o.Name, space},
		realm:         o.Realm,
		token:         seen.Token,
		limit:         limit,
		wasDowngraded: seen.WasDowngraded,
		invoked:       seen.Invoked.nanoseconds(),
		returned:      seen.Returned.nanoseconds(),
		heldUntil:     heldUntil,
	}, nil
}

func parseShare(share json.RawMessage) (space string, limit int, err error) {
	switch string(share) {
	case `"lock"`, `"write"`:
		return "locks", 1, nil
	case `"read"`:
		return "locks", math.MaxInt, nil
	}
	var semaphore struct{ Permit int }
	if json.Unmarshal(share, &semaphore) != nil || semaphore.Permit < 1 {
		return "", 0, fmt.Errorf("unknown share %s", share)
	}
	return "permits", semaphore.Permit, nil
}
