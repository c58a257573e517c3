package jobs

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// watchLog polls the database, because another controller may receive the node's reports.
const (
	watchTimeout  = 10 * time.Second
	watchInterval = 100 * time.Millisecond
)

func watchLog(ctx context.Context, c *extension.MethodContext, in api.JobLogIn) (api.JobLogOut, error) {
	run, err := findRun(ctx, c.Store, in.JobRunRef)
	if err != nil {
		return api.JobLogOut{}, err
	}
	waiting, cancel := c.Linger(ctx, watchTimeout)
	defer cancel()
	for {
		out, err := readLog(ctx, c.Store, run.ID, max(0, in.From))
		if err != nil {
			return api.JobLogOut{}, err
		}
		news := out.Text != "" || out.Run.Done() || out.Run.State != run.State
		if news || !in.Wait || !backoff.Sleep(waiting, watchInterval) {
			return out, nil
		}
	}
}

// readLog returns a run and its output after the given byte offset.
func readLog(ctx context.Context, q extension.Queryer, id string, from int64) (out api.JobLogOut, err error) {
	var dropped int64
	out.Run, err = scanRun(q.QueryRow(ctx, `
SELECT `+runColumns+`, log_dropped, CASE WHEN octet_length(log) > $2 - log_dropped THEN log ELSE '' END
FROM mesh.job_runs WHERE id = $1`, id, from), &dropped, &out.Text)
	if err != nil {
		return out, fmt.Errorf("read the log of job run %s: %w", id, err)
	}
	out.Cut, out.Next = from < dropped, max(from, dropped+int64(len(out.Text)))
	if out.Text != "" && from > dropped {
		out.Text = strings.ToValidUTF8(out.Text[from-dropped:], "")
	}
	return out, nil
}
