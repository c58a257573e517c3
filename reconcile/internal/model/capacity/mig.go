package capacity

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

func migAPIMethods() []extension.Method {
	return []extension.Method{
		extension.Handle(api.MIGList, extension.Options{Resources: extension.On("node", func(in api.NodeRef) string { return in.Node })}, listCards),
		extension.Handle(api.MIGSet, extension.Options{Resources: extension.On("node", func(in api.MIGSetIn) string { return in.Node })}, setLayout),
		extension.Handle(api.MIGCancel, extension.Options{Resources: extension.On("node", func(in api.MIGCardRef) string { return in.Node })}, cancelLayout),
	}
}

// card is an NVIDIA card and its row in mig_changes, if it has one.
type card struct {
	api.MIGCard
	divided     bool // the host has a layout for the card, even if it reports no slices
	command, by string
}

// reports returns whether the node's last report shows the layout.
func (c card) reports(layout string) bool {
	return c.Layout == layout && c.divided == (layout != command.MIGOff)
}

// readCards returns the cards that a node reports, and those for which it has a change. Holders include future bookings.
func readCards(ctx context.Context, tx pgx.Tx, node string) ([]card, error) {
	rows, err := tx.Query(ctx, `
WITH devices AS (SELECT id, class, name, attributes, lower(attributes ->> 'pci') AS gpu, gone_at IS NULL AS present FROM mesh.atoms WHERE node = $1),
cards AS (SELECT gpu FROM devices WHERE present AND gpu <> '' AND name ~ '^/dev/nvidia[0-9]+$' UNION SELECT gpu FROM mesh.mig_changes WHERE node = $1)
SELECT cards.gpu,
  coalesce((SELECT string_agg(attributes ->> 'profile', ',' ORDER BY attributes ->> 'profile' COLLATE "C" DESC)
    FROM devices d WHERE d.gpu = cards.gpu AND present AND class = 'mig'), 'off'),
  EXISTS (SELECT FROM devices d WHERE d.gpu = cards.gpu AND present AND attributes ? 'mig-layout'),
  ARRAY(SELECT DISTINCT b.holder FROM devices d JOIN mesh.bookings b ON b.atom = d.id WHERE d.gpu = cards.gpu ORDER BY 1),
  coalesce(c.layout, ''), coalesce(c.state, ''), coalesce(c.message, ''), coalesce(c.command, ''), coalesce(c.requested_by, '')
FROM cards LEFT JOIN mesh.mig_changes c ON c.node = $1 AND c.gpu = cards.gpu ORDER BY cards.gpu`, node)
	if err != nil {
		return nil, fmt.Errorf("list the NVIDIA cards of node %s: %w", node, err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (c card, err error) {
		err = row.Scan(&c.GPU, &c.Layout, &c.divided, &c.Holders, &c.Wanted, &c.State, &c.Message, &c.command, &c.by)
		return c, err
	})
}

// lockCards is like readCards, but first waits for the node's bookings that are in progress, and keeps others from starting.
func lockCards(ctx context.Context, tx pgx.Tx, node string) ([]card, error) {
	if _, err := tx.Exec(ctx, lockNodesSQL, []string{node}); err != nil {
		return nil, fmt.Errorf("lock the bookings of node %s: %w", node, err)
	}
	return readCards(ctx, tx, node)
}

// lockCard validates a request, and returns its card and the normalised layout.
func lockCard(ctx context.Context, tx pgx.Tx, node, gpu, layout string) (card, string, error) {
	in, err := command.PartitionGPUIn{GPU: gpu, Layout: layout}.Normalize()
	if err != nil {
		return card{}, "", &api.Error{Code: api.CodeInvalidInput, Message: err.Error()}
	}
	if err := inventory.RequireNode(ctx, tx, node); err != nil {
		return card{}, "", err
	}
	cards, err := lockCards(ctx, tx, node)
	if err != nil {
		return card{}, "", err
	}
	i := slices.IndexFunc(cards, func(c card) bool { return c.GPU == in.GPU })
	if i < 0 {
		return card{}, "", &api.Error{Code: api.CodeNotFound, Message: "node " + node + " reports no NVIDIA card at " + in.GPU, Remedy: "mesh node mig " + node}
	}
	return cards[i], in.Layout, nil
}

func listCards(ctx context.Context, m *extension.MethodContext, in api.NodeRef) (api.MIGListOut, error) {
	out := api.MIGListOut{Cards: []api.MIGCard{}}
	if err := inventory.RequireNode(ctx, m.Tx, in.Node); err != nil {
		return out, err
	}
	cards, err := readCards(ctx, m.Tx, in.Node)
	if err != nil {
		return api.MIGListOut{}, err
	}
	for _, c := range cards {
		out.Cards = append(out.Cards, c.MIGCard)
	}
	return out, nil
}

func setLayout(ctx context.Context, m *extension.MethodContext, in api.MIGSetIn) (api.MIGCard, error) {
	c, layout, err := lockCard(ctx, m.Tx, in.Node, in.GPU, in.Layout)
	switch {
	case err != nil || (c.State == api.MIGApplying && c.Wanted == layout):
		return c.MIGCard, err
	case c.State == api.MIGApplying:
		return c.MIGCard, applyingError(in.Node, c)
	case c.reports(layout) && layout != command.MIGOff: // a card that reports no slices may have been divided by hand
		err = c.endChange(ctx, m.Context, m.Tx, in.Node)
		return c.MIGCard, err
	}
	c.Wanted, c.State, c.Message = layout, api.MIGWaiting, describeHolders(c.Holders)
	_, err = m.Tx.Exec(ctx, `
INSERT INTO mesh.mig_changes (node, gpu, layout, state, message, requested_by) VALUES ($1, $2, $3, $4, $5, $6)
ON CONFLICT (node, gpu) DO UPDATE SET layout = $3, state = $4, message = $5, requested_by = $6, command = ''`,
		in.Node, c.GPU, layout, c.State, c.Message, m.Caller.Name)
	if err != nil {
		return c.MIGCard, fmt.Errorf("store the MIG layout for card %s of node %s: %w", c.GPU, in.Node, err)
	}
	return c.MIGCard, m.Work.Enqueue(ctx, m.Tx, migKind, in.Node, time.Time{})
}

func cancelLayout(ctx context.Context, m *extension.MethodContext, in api.MIGCardRef) (api.MIGCard, error) {
	c, _, err := lockCard(ctx, m.Tx, in.Node, in.GPU, command.MIGOff)
	if err != nil {
		return c.MIGCard, err
	}
	if c.State == api.MIGApplying {
		return c.MIGCard, applyingError(in.Node, c)
	}
	err = c.endChange(ctx, m.Context, m.Tx, in.Node)
	return c.MIGCard, err
}

func applyingError(node string, c card) error {
	return &api.Error{
		Code: api.CodeConflict, Message: fmt.Sprintf("node %s is applying the layout %s to card %s", node, c.Wanted, c.GPU),
		Remedy: "try again when `mesh node mig " + node + "` no longer shows it as applying",
	}
}

func describeHolders(holders []string) string {
	if len(holders) == 0 {
		return ""
	}
	return "the card is booked by " + strings.Join(holders, ", ")
}
