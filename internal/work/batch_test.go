package work

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
)

// runBatch enqueues the keys, and runs them with a reconciler that calls ReadShared and then after. It returns the
// value that each key received.
func runBatch(b *fixture, keys []string, load func([]string) (int, error), after func(key string)) map[string]int {
	b.t.Helper()
	received := map[string]int{}
	r := b.newRunner(Reconciler{Name: "batched", ShardBy: ShardNode, Run: func(ctx context.Context, run *Run, key string) (string, error) {
		value, err := ReadShared(ctx, run.Batch, key, load)
		if err == nil {
			received[key] = value
			after(key)
		}
		return Done, err
	}})
	for _, key := range keys {
		b.enqueue("batched", key)
	}
	b.runDueKeys(r, "batched")
	return received
}

func TestReadSharedLoadsEachKeyOnceInLimitedGroups(t *testing.T) {
	t.Parallel()
	var keys, loaded []string
	for i := range maxSharedKeys + 2 {
		keys = append(keys, fmt.Sprintf("n%03d", i))
	}
	var sizes []int
	runBatch(newFixture(t), keys, func(group []string) (int, error) {
		loaded, sizes = append(loaded, group...), append(sizes, len(group))
		return 0, nil
	}, func(string) {})
	if want := []int{maxSharedKeys, 2}; !slices.Equal(sizes, want) || !slices.Equal(loaded, keys) {
		t.Errorf("loaded %v in groups of %v, want every key in groups of %v", loaded, sizes, want)
	}
}

func TestReadSharedLoadsAgainForAKeyThatWasEnqueuedSince(t *testing.T) {
	t.Parallel()
	b, version := newFixture(t), 1
	got := runBatch(b, []string{"a", "b", "c", "d"}, func([]string) (int, error) { return version, nil }, func(key string) {
		if key == "a" {
			version = 2
			b.enqueue("batched", "c")
		}
	})
	if want := map[string]int{"a": 1, "b": 1, "c": 2, "d": 2}; !maps.Equal(got, want) {
		t.Errorf("versions = %v, want %v", got, want)
	}
}

func TestReadSharedFailsOnlyTheKeyThatCannotBeLoaded(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func() error{
		"error": func() error { return errors.New("broken") },
		"panic": func() error { panic("broken") },
	} {
		b := newFixture(t)
		got := runBatch(b, []string{"bad", "b", "c"}, func(keys []string) (int, error) {
			if slices.Contains(keys, "bad") {
				return 0, fail()
			}
			return 1, nil
		}, func(string) {})
		if want := map[string]int{"b": 1, "c": 1}; !maps.Equal(got, want) {
			t.Errorf("%s: loaded = %v, want %v", name, got, want)
		}
		if row, _ := b.readQueueRow("batched", "bad"); row.attempts != 1 {
			t.Errorf("%s: failed attempts = %d, want 1", name, row.attempts)
		}
	}
}
