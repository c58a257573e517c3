package data

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

func nowInBerlin(t testing.TB) time.Time {
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	return time.Date(2027, 1, 9, 15, 0, 0, 0, zone)
}

func TestParsePastTime(t *testing.T) {
	now := nowInBerlin(t)
	for text, want := range map[string]string{
		"14:06":                     "2027-01-09T13:06:00Z",
		"9:06:30":                   "2027-01-09T08:06:30Z",
		"14:00Z":                    "2027-01-09T14:00:00Z",
		"now":                       "2027-01-09T14:00:00Z",
		"yesterday":                 "2027-01-08T14:00:00Z",
		"yesterday 23:50":           "2027-01-08T22:50:00Z",
		"90m":                       "2027-01-09T12:30:00Z",
		"2h ago":                    "2027-01-09T12:00:00Z",
		"2027-01-02":                "2027-01-01T23:00:00Z",
		"2026-07-01 14:06":          "2026-07-01T12:06:00Z",
		"2027-01-09T09:00:00-05:00": "2027-01-09T14:00:00Z",
		"15:01":                     "is in the future",
		"2026-10-25 02:30":          "pass 2026-10-25T02:30:00+02:00 or 2026-10-25T02:30:00+01:00",
		"2026-03-29 02:30":          "the clocks skipped",
		"":                          "expected a time",
		"0":                         "expected a time",
		"-2h":                       "expected a time",
		"25:00":                     "expected a time",
		"0001-01-01T00:00:00Z":      "expected a time",
	} {
		t.Run(text, func(t *testing.T) {
			at, err := parsePastTime(text, now)
			err = cmp.Or(err, checkNotFuture(at, now))
			got := at.UTC().Format(time.RFC3339)
			if err != nil {
				got = fmt.Sprint(err)
			}
			if !strings.Contains(got, want) {
				t.Errorf("parsePastTime(%q) = %s, want %s", text, got, want)
			}
		})
	}
}

func FuzzParsePastTime(f *testing.F) {
	now := nowInBerlin(f)
	for _, seed := range []string{"14:06", "yesterday 2:30", "2026-10-25 02:30", "2027-01-09T09:00:00.5-05:00", "2h ago", "4xw2k7abcd"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		at, err := parsePastTime(text, now)
		if cmp.Or(err, checkNotFuture(at, now)) != nil {
			return
		}
		if at.IsZero() || at.After(now) {
			t.Fatalf("parsePastTime(%q) = %s, want a time up to %s", text, at, now)
		}
		if again, err := parsePastTime(at.UTC().Format(time.RFC3339Nano), now); err != nil || !again.Equal(at) {
			t.Errorf("%q is %s, which parses as %s, %v", text, at, again, err)
		}
	})
}
