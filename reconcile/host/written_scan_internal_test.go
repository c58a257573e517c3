package host

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"testing/synctest"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/nodescan"
)

func TestScanOfOneModuleDoesNotFailTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		found := []written.Path{{Resource: "writer/run", Path: "/uploads"}}
		modules := []written.ScanIn{{Module: "slow"}, {Module: "broken"}, {Module: "writer"}}
		got := scanEach(t.Context(), modules, func(ctx context.Context, in written.ScanIn) ([]written.Path, error) {
			switch in.Module {
			case "slow":
				<-ctx.Done()
				return nil, errors.New("interrupted")
			case "broken":
				return nil, errors.New("unreadable")
			}
			return found, nil
		})
		want := nodescan.Out{"slow": {Failure: "interrupted", TimedOut: true}, "broken": {Failure: "unreadable"}, "writer": {Paths: found}}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("results = %+v, want %+v", got, want)
		}
	})
}
