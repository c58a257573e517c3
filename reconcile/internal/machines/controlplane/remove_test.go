package controlplane

import (
	"context"
	"net"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// recentReports is a database in which every node has just reported a running controller.
type recentReports struct{ inventory.Queryer }

func (r recentReports) QueryRow(context.Context, string, ...any) pgx.Row { return r }

func (recentReports) Scan(into ...any) error {
	*into[0].(*bool) = true
	return nil
}

func TestRemovalRequiresAMemberThatAcceptsConnections(t *testing.T) {
	listener, err := net.Listen("tcp", testenv.FreeAddress(t))
	if err != nil {
		t.Fatal(err)
	}
	remaining := []api.ControlPlaneMember{{Node: "n2", Address: listener.Addr().String(), Modules: modules}}
	if err := requireWorkingMember(t.Context(), recentReports{}, remaining); err != nil {
		t.Errorf("error while n2 listens = %v, want none", err)
	}
	listener.Close()
	if err := requireWorkingMember(t.Context(), recentReports{}, remaining); err == nil {
		t.Error("removal was accepted after n2 stopped, want a refusal")
	}
}
