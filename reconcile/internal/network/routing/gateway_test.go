package routing

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestUnknownHostNamesCostOneQueryPerInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGateway()
		g.rememberHosts(map[string]string{"dashboard": "mesh.test"})
		queries := 0
		for range 30 {
			if g.mayBeExposed("shop.test") {
				queries++
			}
			if !g.mayBeExposed("mesh.test") {
				t.Fatal("an exposed name is refused")
			}
			time.Sleep(hostsTTL / 10) // simulated time
		}
		if queries != 3 {
			t.Errorf("queries in three intervals = %d, want 3", queries)
		}
	})
}
