package dashboard

import "testing"

func TestSubmissionsRetainOnlyFormsThatWereAccepted(t *testing.T) {
	for result, want := range map[error]int{nil: 1, invalidInput("bad"): 2, errStalePlan: 2} {
		var s submissions
		applied := 0
		for range 2 {
			_, _ = s.once(newSubmissionKey("ops", "/modules/shop/scale", "token"), func() (outcome, error) {
				applied++
				return outcome{}, result
			})
		}
		if applied != want {
			t.Errorf("a form with the result %v was evaluated %d times, want %d", result, applied, want)
		}
	}
}
