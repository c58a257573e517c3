package restore

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

const invitationLife = 4 * time.Hour

// silentNodes lists the other nodes that have not reported since the recovery began, by what each needs.
type silentNodes struct {
	expected []string // nothing: they know the mesh's address
	stranded []string // to rejoin
	lost     []string // a new machine
}

func (r *restorer) classifySilentNodes(nodes []api.Node) (silent silentNodes) {
	for _, node := range nodes {
		knowsAddress := r.Address == r.state.OldAddress || slices.Contains(r.options.Workstation.Rejoined, node.Name)
		switch {
		case node.Name == r.Node || node.LastReport.After(r.state.Began):
		case slices.Contains(r.options.Lost, node.Name):
			silent.lost = append(silent.lost, node.Name)
		case knowsAddress:
			silent.expected = append(silent.expected, node.Name)
		default:
			silent.stranded = append(silent.stranded, node.Name)
		}
	}
	return silent
}

// invite prints a join command for each node that cannot reconnect by itself.
func (s silentNodes) invite(ctx context.Context, client api.Caller, out io.Writer) error {
	for _, node := range slices.Concat(s.stranded, s.lost) {
		invited, err := api.NodeInvite.Do(ctx, client, api.NodeInviteIn{Node: node, Rejoin: true, ValidSeconds: int(invitationLife.Seconds())})
		if err != nil {
			return fmt.Errorf("invite node %s: %w", node, err)
		}
		machine := node
		if slices.Contains(s.lost, node) {
			machine = "the machine that replaces " + node
		}
		fmt.Fprintf(out, "run on %s:\n  %s\n", machine, invited.Command)
	}
	return nil
}
