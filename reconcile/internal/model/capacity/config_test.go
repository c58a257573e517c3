package capacity

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/placement"
)

func TestCustomPlacerIsRejected(t *testing.T) {
	t.Parallel()
	for _, placer := range []string{"", PlacerInline, PlacerPoolLease} {
		if _, err := New(Config{Placer: placer}); err != nil {
			t.Error(err)
		}
	}
	var apiErr *api.Error
	if _, err := New(Config{Placer: "mine"}); !errors.As(err, &apiErr) || apiErr.Code != api.CodeInvalidConfig {
		t.Errorf("unknown placer: error = %v, want INVALID_CONFIG", err)
	}
	_, err := extension.New(extension.Config{Parts: []extension.Part{{Kind: "placer", ID: "mine", Version: "1"}}})
	if !errors.As(err, &apiErr) || apiErr.Code != api.CodeInvalidConfig {
		t.Errorf("placer part: error = %v, want INVALID_CONFIG", err)
	}
}

func TestRegistrationRejectsInvalidSchedulerPlugins(t *testing.T) {
	t.Parallel()
	hooks := func(id string) placement.Hooks { return placement.Hooks{ID: id} }
	for name, parts := range map[string][]extension.Part{
		"no id": {extension.Scheduler(placement.Define(hooks("")))}, "not defined": {extension.Scheduler(placement.Plugin{})},
		"duplicate id": {extension.Scheduler(placement.Define(hooks("a"))), extension.Scheduler(placement.Define(hooks("a")))},
		"nil filter":   {extension.Scheduler(placement.Define(placement.Hooks{ID: "a", Filters: []placement.Filter{{ID: "f"}}}))},
	} {
		_, err := extension.New(extension.Config{Parts: parts})
		if apiErr := (*api.Error)(nil); !errors.As(err, &apiErr) || apiErr.Code != api.CodeInvalidConfig {
			t.Errorf("%s: error = %v, want INVALID_CONFIG", name, err)
		}
	}
}

func TestReconcilersDependOnPlacer(t *testing.T) {
	t.Parallel()
	for placer, want := range map[string][]string{
		PlacerInline: {"capacity.reservations none", "capacity.heal none", "capacity.mig none", "capacity.usage none", "capacity.rollup none"},
		PlacerPoolLease: {
			"capacity.reservations none", "capacity.heal none", "capacity.mig none", "capacity.usage none", "capacity.rollup none",
			"capacity.placer pool scheduler",
		},
	} {
		c, err := New(Config{Placer: placer})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, r := range c.Extension().Reconcilers {
			got = append(got, strings.TrimSpace(r.Name+" "+r.ShardBy+" "+r.Role))
			if r.Name == extension.PlaceKind && len(r.Periodic) > 0 {
				t.Error("capacity.reservations has a period")
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: reconcilers = %q, want %q", placer, got, want)
		}
	}
}
