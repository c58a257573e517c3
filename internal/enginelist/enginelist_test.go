package enginelist

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

func TestCallRetriesOnlyAfterARemoval(t *testing.T) {
	for _, c := range []struct {
		message         string
		failures, calls int
	}{
		{`retrieving parent of image "5fc7": locating image with ID "5fc7": image not known`, 2, 3},
		{"container bf46 does not exist in database: no such container", 2, 3},
		{`no volume with name "data" found: no such volume`, 2, 3},
		{"image not known", 1000, maxRetries + 1},
		{"permission denied", 2, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			calls := 0
			result, err := Call(t.Context(), func(_ context.Context, filter string) (string, error) {
				if calls++; calls <= c.failures {
					return "", errors.New(c.message)
				}
				return filter, nil
			}, "all")
			if succeeds := c.calls > c.failures; calls != c.calls || (err == nil) != succeeds || (result == "all") != succeeds {
				t.Errorf("%s: got %q, %v after %d calls; want %d calls, success = %t", c.message, result, err, calls, c.calls, succeeds)
			}
		})
	}
}
