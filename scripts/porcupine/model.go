package main

import (
	"reflect"

	"github.com/anishathalye/porcupine"
)

// The model describes one name in one space, as a store without concurrency would keep it. Porcupine searches for an
// order of the recorded operations that fits both their times and this model.
var model = porcupine.Model{
	Init: func() any { return state{} },
	Step: func(before, input, _ any) (bool, any) {
		return input.(operation).apply(before.(state))
	},
	Equal: reflect.DeepEqual,
}

type state struct {
	// The limit of each lease that is held.
	holders map[leaseID]int
	// Tokens can be compared only within a realm, but holders exclude each other across realms.
	realms map[string]highestTokens
}

type highestTokens struct {
	all, exclusive uint64
}

// An operation returns whether it is allowed, and the next state. Porcupine backtracks, so it must copy what it changes.
type operation interface {
	apply(state) (bool, state)
}

type grant struct{ lease }

type end struct{ id leaseID }

func (g grant) apply(s state) (bool, state) {
	highest := s.realms[g.realm]
	if !g.fitsBeside(s.holders) || !g.follows(highest) {
		return false, s
	}
	if g.token > highest.all {
		highest.all = g.token
	}
	if g.isExclusive() {
		highest.exclusive = g.token
	}
	next := state{holders: clone(s.holders), realms: clone(s.realms)}
	next.realms[g.realm] = highest
	if g.wasValid() {
		next.holders[g.id] = g.limit
	}
	return true, next
}

// A name never has more holders than the smallest limit among them.
func (g grant) fitsBeside(holders map[leaseID]int) bool {
	for _, limit := range holders {
		if len(holders) >= limit {
			return false
		}
	}
	return len(holders) < g.limit
}

// A token exceeds those of all earlier conflicting leases. So readers may share one, and so may permits.
func (g grant) follows(highest highestTokens) bool {
	if g.isExclusive() {
		return g.token > highest.all
	}
	if g.wasDowngraded {
		// It may keep the token that it had as the writer.
		return g.token >= highest.exclusive
	}
	return g.token > highest.exclusive
}

func (e end) apply(s state) (bool, state) {
	if _, isHeld := s.holders[e.id]; !isHeld {
		return false, s
	}
	next := state{holders: clone(s.holders), realms: s.realms}
	delete(next.holders, e.id)
	return true, next
}

// A grant takes effect between its request and its reply. The lease ends as soon as the store may end it, because a
// later end could only rule out more grants. A lease that had expired when its reply arrived ends with its grant.
func operationsOf(leases []lease) []porcupine.Operation {
	var operations []porcupine.Operation
	for _, l := range leases {
		operations = append(operations, porcupine.Operation{Input: grant{l}, Call: l.invoked, Return: l.returned})
		if l.wasValid() {
			operations = append(operations, porcupine.Operation{Input: end{l.id}, Call: l.heldUntil, Return: l.heldUntil})
		}
	}
	return operations
}

func clone[K comparable, V any](original map[K]V) map[K]V {
	copied := make(map[K]V, len(original))
	for key, value := range original {
		copied[key] = value
	}
	return copied
}
