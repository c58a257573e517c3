package catalogue_test

import (
	"fmt"
	"testing"
	"time"
)

func TestLeaderRecordsHeartbeat(t *testing.T) {
	t.Parallel()
	r := startCatalogue(t, withPollInterval(time.Second))
	lastHeartbeat := func() (at time.Time) {
		r.t.Helper()
		if err := r.pool.QueryRow(t.Context(), `SELECT coalesce(max(led_at), 'epoch') FROM catalogue.instances WHERE poll = '1 second'`).Scan(&at); err != nil {
			t.Fatal(err)
		}
		return at
	}
	var first time.Time
	r.eventually("the first heartbeat", func() (bool, string) { first = lastHeartbeat(); return first.Year() > 2000, first.String() })
	r.eventually("the next heartbeat", func() (bool, string) { return lastHeartbeat().After(first), fmt.Sprint(first) })
}
