package sandboxes

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// sandbox is a row, with what its reservation, its start command and its node report.
type sandbox struct {
	api.Sandbox
	tenant, reservation, definition, startCommand string
	ttl                                           time.Duration
	booted, failed                                bool

	now                                 time.Time // by the database's clock
	reservationState, reservationReason string
	reservedNode                        string
	startRefusal                        string
	status                              *vm.SandboxStatus // nil if the node's last report does not have the sandbox
}

func (s sandbox) templateID() string { return s.Module + "/" + s.Template }

// read returns the sandboxes s that match a condition, oldest first.
func read(ctx context.Context, q extension.Queryer, condition string, args ...any) ([]sandbox, error) {
	return store.Rows(ctx, q, scan, "read sandboxes", `
SELECT s.id, s.module, s.template, s.node, s.requested_by, s.message, s.created_at, s.expires_at, s.deadline_command, s.deleted_at IS NOT NULL,
  s.tenant, s.reservation, s.definition, s.start_command, s.ttl, s.booted_at IS NOT NULL, s.failed, mesh.mesh_now(),
  coalesce(r.state, 'ended'), coalesce(r.reason, ''), coalesce((SELECT min(node) FROM mesh.allocations WHERE reservation = r.id), ''),
  coalesce((SELECT coalesce(nullif(message, ''), state) FROM mesh.commands WHERE id = s.start_command AND state IN ('failed', 'expired')), ''),
  (SELECT body->'inventory'->'`+vm.InventorySandboxes+`'->s.id FROM mesh.reports WHERE node = s.node)
FROM mesh.sandboxes s LEFT JOIN mesh.reservations r ON r.id = s.reservation WHERE `+condition+` ORDER BY s.created_at, s.id`, args...)
}

func scan(row pgx.CollectableRow) (s sandbox, err error) {
	var expires pgtype.Timestamptz
	var deleted bool
	var status []byte
	err = row.Scan(&s.ID, &s.Module, &s.Template, &s.Node, &s.By, &s.Message, &s.Created, &expires, &s.Command, &deleted,
		&s.tenant, &s.reservation, &s.definition, &s.startCommand, &s.ttl, &s.booted, &s.failed, &s.now,
		&s.reservationState, &s.reservationReason, &s.reservedNode, &s.startRefusal, &status)
	if json.Unmarshal(status, &s.status) != nil { // one node's malformed report must not stop the reconciler
		s.status = nil
	}
	switch s.Expires = expires.Time; {
	case deleted:
		s.State = api.SandboxDeleted
	case !s.booted:
		s.State = api.SandboxStarting
	case s.By == "":
		s.State = api.SandboxWarm
	default:
		s.State = api.SandboxReady
	}
	return s, err
}

func get(ctx context.Context, q extension.Queryer, id string) (sandbox, error) {
	found, err := read(ctx, q, `s.id = $1`, id)
	if err != nil {
		return sandbox{}, err
	}
	if len(found) == 0 {
		return sandbox{}, notFoundError(id)
	}
	return found[0], nil
}

func notFoundError(id string) error {
	return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no sandbox %.80q", id), Remedy: "mesh sandbox ls"}
}

func lock(ctx context.Context, tx pgx.Tx, id string) (sandbox, error) {
	if _, err := tx.Exec(ctx, `SELECT FROM mesh.sandboxes WHERE id = $1 FOR UPDATE`, id); err != nil {
		return sandbox{}, fmt.Errorf("lock sandbox %s: %w", id, err)
	}
	return get(ctx, tx, id)
}

// markDeleted deletes the sandboxes that match a condition, whose arguments start at $3.
func markDeleted(ctx context.Context, tx pgx.Tx, message string, failed bool, condition string, args ...any) error {
	return store.Exec(ctx, tx, "delete sandboxes",
		`UPDATE mesh.sandboxes SET deleted_at = mesh.mesh_now(), message = $1, failed = $2 WHERE deleted_at IS NULL AND `+condition,
		append([]any{store.SanitizeText(message), failed}, args...)...)
}

// setDeadline gives a locked sandbox ttl from now, and sends that to its node on behalf of an operator.
func (s *sandbox) setDeadline(ctx context.Context, c *extension.Context, tx pgx.Tx, ttl time.Duration, by string) error {
	s.Expires = s.now.Add(ttl).UTC()
	in := command.JobDeadlineIn{Run: s.ID, Deadline: s.Expires}
	err := tx.QueryRow(ctx, `UPDATE mesh.sandboxes SET expires_at = $2, deadline_revision = deadline_revision + 1 WHERE id = $1 RETURNING deadline_revision`,
		s.ID, s.Expires).Scan(&in.Revision)
	if err != nil {
		return fmt.Errorf("set the deadline of sandbox %s: %w", s.ID, err)
	}
	s.Command, err = c.Commands.Enqueue(ctx, tx, extension.Command{
		Node: s.Node, Kind: command.JobDeadline.Name, Payload: in, By: by, NotAfter: s.Expires.Add(time.Minute),
	})
	if err == nil {
		_, err = tx.Exec(ctx, `UPDATE mesh.sandboxes SET deadline_command = $2 WHERE id = $1`, s.ID, s.Command)
	}
	return err
}

// handOver starts the lifetime of a locked sandbox that has both booted and been requested.
func (s *sandbox) handOver(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	s.State = api.SandboxReady
	if err := s.setDeadline(ctx, c, tx, s.ttl, s.By); err != nil {
		return err
	}
	return c.Events.Publish(ctx, tx, s.event("sandbox.ready"))
}

func (s sandbox) event(kind string) extension.Event {
	return extension.Event{Type: kind, Tenant: s.tenant, Subject: extension.Resource{Type: "module", ID: s.Module}, Data: map[string]any{
		"sandbox": s.ID, "template": s.Template, "node": s.Node, "by": s.By, "message": s.Message,
	}}
}
