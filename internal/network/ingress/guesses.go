package ingress

import (
	"hash/maphash"
	"net/netip"
	"sync"
	"time"
)

// guessLimiter limits the wrong passwords of each client, in a fixed amount of memory.
type guessLimiter struct {
	interval time.Duration // in which a client earns another attempt
	start    time.Time
	seed     maphash.Seed

	mu     sync.Mutex
	wrong  deadlineTable // by client, when it has all its attempts back
	passed deadlineTable // by client and password, until when that login is exempt
}

func newGuessLimiter(interval time.Duration) *guessLimiter {
	return &guessLimiter{
		interval: interval, start: time.Now(), seed: maphash.MakeSeed(),
		wrong: deadlineTable{size: 1 << 16}, passed: deadlineTable{size: 1 << 13},
	}
}

// guess is a login that the ingress has compared with a password.
type guess struct {
	client  netip.Addr
	salt    string // identifies the password's value
	correct bool
	// onOpenPath selects a limit of its own. Such a login may be the application's, and must not lock its user out of the protected path.
	onOpenPath bool
}

// record counts a login, and returns how long the client must wait if it is over its limit. That also applies to a correct login,
// or the response would confirm a guess, unless the same client has used it recently.
func (l *guessLimiter) record(g guess) (wait time.Duration) {
	type limit struct {
		client     [16]byte
		onOpenPath bool
	}
	type login struct {
		client [16]byte
		salt   string
	}
	client := g.client.As16()
	if g.client.Is6() {
		clear(client[8:]) // one subscriber has a whole /64
	}
	clientKey := maphash.Comparable(l.seed, limit{client, g.onOpenPath})
	loginKey := maphash.Comparable(l.seed, login{client, g.salt})

	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Since(l.start)
	debt := max(l.wrong.get(clientKey)-now, 0)
	wait = debt - (maxGuesses-1)*l.interval
	switch {
	case g.correct && (wait <= 0 || l.passed.get(loginKey) > now):
		l.passed.set(loginKey, now+loginMemory)
	case wait > 0:
		return wait
	default:
		l.wrong.set(clientKey, now+debt+l.interval)
	}
	return 0
}

// deadlineTable is a hash table of deadlines. A full bucket drops its earliest, so a flood of clients with one attempt each does not
// free one that is at its limit.
type deadlineTable struct {
	size    uint64
	buckets [][4]keyedDeadline // allocated by the first set
}

type keyedDeadline struct {
	key      uint64
	deadline time.Duration
}

// get returns 0 for an absent key.
func (t *deadlineTable) get(key uint64) time.Duration {
	if t.buckets == nil {
		return 0
	}
	for _, entry := range &t.buckets[key%t.size] {
		if entry.key == key {
			return entry.deadline
		}
	}
	return 0
}

func (t *deadlineTable) set(key uint64, deadline time.Duration) {
	if t.buckets == nil {
		t.buckets = make([][4]keyedDeadline, t.size)
	}
	bucket, chosen := &t.buckets[key%t.size], 0
	for i, entry := range bucket {
		if entry.key == key {
			chosen = i
			break
		}
		if entry.deadline < bucket[chosen].deadline {
			chosen = i
		}
	}
	bucket[chosen] = keyedDeadline{key, deadline}
}
