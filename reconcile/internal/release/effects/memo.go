package effects

import "sync"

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
