package dispatch

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// How long a watch waits for news, and how often it looks for them: any controller may have
// taken the host's answer.
const (
	watchFor  = 10 * time.Second
	watchPoll = 50 * time.Millisecond
)

// watch waits until something is other than the caller knows, or for a while. A result is read
// by whoever asked for it, and by nobody else.
func watch(ctx context.Context, c *extension.MethodContext, in api.CommandWatchIn) (api.CommandsOut, error) {
	ctx, cancel := c.Linger(ctx, watchFor)
	defer cancel()
	for {
		out, err := read(context.WithoutCancel(ctx), c.Store, in.IDs, c.Caller.Name)
		if err != nil || out.Known != in.Known || ctx.Err() != nil {
			return out, err
		}
		select {
		case <-ctx.Done():
			return out, nil
		case <-time.After(watchPoll):
		}
	}
}

func read(ctx context.Context, q inventory.Queryer, ids []string, by string) (api.CommandsOut, error) {
	out := api.CommandsOut{Commands: []api.Command{}}
	rows, err := q.Query(ctx, `
SELECT id, node, kind, state, ended_at IS NOT NULL, note, reason, message, result FROM mesh.commands
WHERE id = ANY($1) AND asked_by = $2 ORDER BY node, id`, ids, by)
	if err != nil {
		return out, fmt.Errorf("read commands: %w", err)
	}
	var known strings.Builder
	out.Commands, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (one api.Command, err error) {
		var result []byte
		err = row.Scan(&one.ID, &one.Node, &one.Kind, &one.State, &one.Ended, &one.Note, &one.Reason, &one.Message, &result)
		one.Result = result
		failIfTruncated(&one)
		fmt.Fprintf(&known, "%s %s %s;", one.ID, one.State, one.Note)
		return one, err
	})
	if err != nil {
		return out, fmt.Errorf("read commands: %w", err)
	}
	out.Known = known.String()
	return out, nil
}
