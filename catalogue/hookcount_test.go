package catalogue

import (
	"testing"
	"time"
)

func TestWebhookCountsMergeInEitherOrder(t *testing.T) {
	t.Parallel()
	older, newer := webhookCount{2, time.Unix(1, 0), time.Unix(2, 0)}, webhookCount{3, time.Unix(3, 0), time.Unix(4, 0)}
	want := webhookCount{5, older.first, newer.last}
	for name, counts := range map[string][]webhookCount{"older first": {older, newer}, "newer first": {newer, older}} {
		state := &webhookState{counts: map[webhookCountKey]webhookCount{}}
		for _, count := range counts {
			state.addToWebhookCounter(webhookCountKey{}, count)
		}
		if got := state.counts[webhookCountKey{}]; got != want {
			t.Errorf("%s: count = %+v, want %+v", name, got, want)
		}
	}
}
