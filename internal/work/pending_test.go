package work

import (
	"slices"
	"strings"
	"testing"
)

func TestPendingAppliesFilter(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.enqueue("widgets", "due")
	b.enqueue("widgets", "failed")
	b.enqueue("widgets", "later")
	b.enqueue("gadgets", "other")
	b.exec(`UPDATE mesh.work SET attempts = 1 WHERE key = 'failed'`)
	b.exec(`UPDATE mesh.work SET due = due + interval '1 day' WHERE key = 'later'`)
	type kinds = map[string][]string
	for want, filter := range map[string]Filter{
		"due failed later": {Kinds: kinds{"widgets": nil}},
		"due":              {Kinds: kinds{"widgets": nil}, Ready: true},
		"due failed":       {Kinds: kinds{"widgets": nil}, Ready: true, Retries: 1},
		"later other":      {Kinds: kinds{"widgets": {"later", "other"}, "gadgets": nil}},
		"":                 {Kinds: kinds{"widgets": {}}},
	} {
		keys, err := Pending(t.Context(), b, filter)
		slices.Sort(keys)
		if got := strings.Join(keys, " "); err != nil || got != want {
			t.Errorf("Pending(%+v) = %q, %v; want %q", filter, got, err, want)
		}
	}
	if keys, err := Pending(t.Context(), b, Filter{Kinds: kinds{"widgets": nil}, Limit: 2}); err != nil || len(keys) != 2 {
		t.Errorf("Pending with a limit = %q, %v; want 2 keys", keys, err)
	}
}
