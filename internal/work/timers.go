package work

import (
	"sync"
	"time"
)

// timerFallback is added to the stored due time of a key that has a timer, and so limits how often its row is written. Only keys
// with a shorter period get a timer.
const timerFallback = 5 * time.Minute

// periodicTimers schedules one reconciler's frequent periodic keys in memory. The zero value has no timers.
type periodicTimers struct {
	mu   sync.Mutex
	next map[string]time.Time // by key
}

// start creates the timers as expired, because the last run by another worker is unknown.
func (t *periodicTimers) start(periodic []Periodic) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.next = map[string]time.Time{}
	for _, p := range periodic {
		if p.Every < timerFallback {
			t.next[p.Key] = time.Time{}
		}
	}
}

func (t *periodicTimers) has(key string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, ok := t.next[key]
	return ok
}

// reset does nothing for a key without a timer.
func (t *periodicTimers) reset(key string, after time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, ok := t.next[key]; ok {
		t.next[key] = time.Now().Add(after)
	}
}

func (t *periodicTimers) expiredKeys() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var keys []string
	for key, next := range t.next {
		if time.Now().After(next) {
			keys = append(keys, key)
		}
	}
	return keys
}
