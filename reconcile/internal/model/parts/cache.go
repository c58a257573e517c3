package parts

import (
	"cmp"
	"sync"
	"time"
)

// cacheLifetime is how long a part stays decoded after its last use, at least. A push uses its parts again in each pass.
const cacheLifetime = 2 * time.Minute

// The caches are keyed by content, so no entry becomes stale. An entry does not show that the database has the part.
var (
	knownParts     cache[Part]     // by digest
	knownResources cache[resource] // by text
)

// Cached returns the part with a digest if it has been used recently, or else nil.
func Cached(digest string) *Part { return knownParts.get(digest) }

// ExpireCache frees the parts that are no longer used. Call it periodically.
func ExpireCache(now time.Time) {
	knownParts.expire(now)
	knownResources.expire(now)
}

// cache retains the entries that were used in the current period or the one before.
type cache[V any] struct {
	mu                sync.Mutex
	current, previous map[string]*V
	since             time.Time
}

func (c *cache[V]) get(key string) *V { return c.add(key, nil) }

// add returns the entry with the key. If there is none, it stores and returns value.
func (c *cache[V]) add(key string, value *V) *V {
	c.mu.Lock()
	defer c.mu.Unlock()
	if known := c.current[key]; known != nil {
		return known
	}
	value = cmp.Or(c.previous[key], value)
	if value == nil {
		return nil
	}
	if c.current == nil {
		c.current = map[string]*V{}
	}
	c.current[key] = value
	return value
}

func (c *cache[V]) expire(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.since) >= cacheLifetime {
		c.previous = c.current
		c.current = nil
		c.since = now
	}
}
