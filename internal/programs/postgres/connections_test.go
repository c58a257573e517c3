package postgres

import (
	"cmp"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/connlimits"
)

func TestFairLimitLeavesRoomForTheControlPlane(t *testing.T) {
	for name, c := range map[string]struct {
		configured, current, controlPlane int
		used                              []int
		want                              int
	}{
		"idle":                    {0, -1, 9, []int{0, 0}, 50},
		"only database":           {0, -1, 9, []int{60}, 82},
		"one leak":                {50, 50, 9, []int{50, 5}, 50},
		"two leaks":               {50, 50, 9, []int{50, 34, 4}, 44},
		"stays lowered":           {50, 39, 9, []int{39, 38, 4}, 39},
		"controller is stopped":   {50, 39, 0, []int{39, 39, 4}, 39},
		"controller needs more":   {50, 39, 14, []int{39, 39, 4}, 37},
		"one leak has ended":      {50, 39, 9, []int{39, 2, 4}, 50},
		"setting above the total": {500, -1, 9, []int{0}, 82},
	} {
		u := connectionUsage{maximum: 100, forSuperusers: 3, hasControlPlane: true}
		for _, used := range c.used {
			u.databases = append(u.databases, connlimits.Database{Used: used, Limit: c.current})
		}
		u.open = u.usedByModules() + c.controlPlane
		if got := u.fairLimit(cmp.Or(c.configured, u.defaultLimit())); got != c.want {
			t.Errorf("%s: limit = %d, want %d", name, got, c.want)
		}
	}
}
