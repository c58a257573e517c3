package inspect

import (
	"testing"
	"time"
)

func TestPastTimeAcceptsDatesAndTimes(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Time{
		"2026-12-30":             time.Date(2026, 12, 30, 0, 0, 0, 0, time.Local),
		"2026-12-30 09:15":       time.Date(2026, 12, 30, 9, 15, 0, 0, time.Local),
		"2026-12-30T09:15:07":    time.Date(2026, 12, 30, 9, 15, 7, 0, time.Local),
		"2026-12-30T09:15+02:00": time.Date(2026, 12, 30, 7, 15, 0, 0, time.UTC),
		"2026-12-30T09:15:07.5Z": time.Date(2026, 12, 30, 9, 15, 7, 5e8, time.UTC),
		"2026-02-30":             {},
	} {
		t.Run(text, func(t *testing.T) {
			var got time.Time
			err := pastTime{&got}.Set(text)
			if refused := err != nil; refused != want.IsZero() {
				t.Fatalf("error = %v, want one: %v", err, want.IsZero())
			}
			if !got.Equal(want) {
				t.Errorf("time = %s, want %s", got, want)
			}
		})
	}
}
