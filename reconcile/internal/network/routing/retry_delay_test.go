package routing

import (
	"testing"
	"time"
)

func TestFailingOrderSlowsToDaily(t *testing.T) {
	const day = 24 * time.Hour
	for period, want := range map[time.Duration]int{time.Hour: 4, day: 27, 100 * day: 126} {
		attempts := 0
		for elapsed := time.Duration(0); elapsed < period; attempts++ {
			elapsed += retryDelay(attempts)
		}
		if attempts != want {
			t.Errorf("attempts in %s = %d, want %d", period, attempts, want)
		}
	}
}
