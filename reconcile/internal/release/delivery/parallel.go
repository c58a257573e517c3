package delivery

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"sync"

	"golang.org/x/sync/errgroup"
)

// inParallel calls fn for each index below n on all processors, and returns the first error.
func inParallel(n int, fn func(i int) error) error {
	return inParallelUpTo(runtime.GOMAXPROCS(0), n, fn)
}

// inParallelUpTo is like inParallel, with at most limit concurrent calls. It turns their panics into errors.
func inParallelUpTo(limit, n int, fn func(i int) error) error {
	var group errgroup.Group
	group.SetLimit(limit)
	for i := range n {
		group.Go(func() (err error) {
			defer func() { // the API's own recovery does not cover this goroutine
				if p := recover(); p != nil {
					err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
				}
			}()
			return fn(i)
		})
	}
	return group.Wait()
}

// memo shares the results of a query between concurrent calls. Its zero value is empty.
type memo[K comparable, V any] struct {
	mu    sync.Mutex
	known map[K]V
}

func (m *memo[K, V]) get(key K, load func() (V, error)) (V, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if value, found := m.known[key]; found {
		return value, nil
	}
	value, err := load()
	if err != nil {
		return value, err
	}
	if m.known == nil {
		m.known = map[K]V{}
	}
	m.known[key] = value
	return value, nil
}
