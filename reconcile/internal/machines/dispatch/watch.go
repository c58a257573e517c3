package dispatch

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// Long-poll timing for watchCommands. It polls the database because another controller may have recorded the
// response.
const (
	watchTimeout      = 10 * time.Second
	watchPollInterval = 50 * time.Millisecond
)

// watchCommands long-polls the commands in in.IDs. It returns when their state differs from in.Known, the
// state that the caller last saw, or after watchTimeout. Callers can watch only their own commands.
func watchCommands(ctx context.Context, c *extension.MethodContext, in api.CommandWatchIn) (api.CommandsOut, error) {
	ctx, cancel := c.Linger(ctx, watchTimeout)
	defer cancel()
	for {
		out, err := readHostCommandStates(context.WithoutCancel(ctx), c.Store, in.IDs, c.Caller.Name)
		if err != nil || out.Known != in.Known || ctx.Err() != nil {
			return out, err
		}
		select {
		case <-ctx.Done():
			return out, nil
		case <-time.After(watchPollInterval):
		}
	}
}

func readHostCommandStates(ctx context.Context, q inventory.Queryer, ids []string, requester string) (api.CommandsOut, error) {
	out := api.CommandsOut{Commands: []api.Command{}}
	rows, err := q.Query(ctx, `
SELECT id, node, kind, state, ended_at IS NOT NULL, note, reason, message, result FROM mesh.commands
WHERE id = ANY($1) AND asked_by = $2 ORDER BY node, id`, ids, requester)
	if err != nil {
		return out, fmt.Errorf("read the status of commands sent to nodes: %w", err)
	}
	var known strings.Builder
	out.Commands, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (cmd api.Command, err error) {
		var result []byte
		err = row.Scan(&cmd.ID, &cmd.Node, &cmd.Kind, &cmd.State, &cmd.Ended, &cmd.Note, &cmd.Reason, &cmd.Message, &result)
		cmd.Result = result
		markFailedIfOutputTruncated(&cmd)
		fmt.Fprintf(&known, "%s %s %s;", cmd.ID, cmd.State, cmd.Note)
		return cmd, err
	})
	if err != nil {
		return out, fmt.Errorf("read the states of commands sent to nodes: %w", err)
	}
	out.Known = known.String()
	return out, nil
}
