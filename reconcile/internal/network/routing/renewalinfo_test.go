package routing

import (
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"
)

func TestRenewalDateFollowsTheWindowButLeavesTimeForRetries(t *testing.T) {
	day := func(n int) time.Time { return time.Unix(0, 0).Add(time.Duration(n) * 24 * time.Hour) }
	for windowStart, want := range map[int]int{59: 60, 10: 12, 65: 67, 88: 75, 400: 75} {
		info := acme.RenewalInfo{SelectedTime: day(windowStart + 2)}
		info.SuggestedWindow.Start, info.SuggestedWindow.End = day(windowStart), day(windowStart+3)
		if got := chooseRenewalDate(day(60), day(0), day(90), info); !got.Equal(day(want)) {
			t.Errorf("window from day %d: date = %s, want day %d", windowStart, got, want)
		}
	}
}
