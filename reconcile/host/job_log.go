package host

import (
	"context"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// reportProgress publishes a running container's log whenever it has changed, until ctx is done.
func (j *jobRun) reportProgress(ctx context.Context, c engine.Container) {
	var sent command.JobStatus
	for {
		status := command.JobStatus{Run: j.in.Run, State: api.JobRunning, Started: c.Started}
		status.Log, status.Dropped = j.readLog(ctx, c.ID)
		if status != sent && ctx.Err() == nil && j.runner.publish(ctx, status) == nil {
			sent = status
		}
		// Each round reads the whole log and sends its end, so long logs are polled less often.
		seconds := min(1+(status.Dropped+int64(len(status.Log)))/(32<<10), 30)
		if !backoff.Sleep(ctx, time.Duration(seconds)*time.Second) {
			return
		}
	}
}

// readLog returns the redacted end of a container's log, and the number of bytes before it.
func (j *jobRun) readLog(ctx context.Context, id string) (text string, dropped int64) {
	var tail []byte
	trim := func() {
		// Redact before cutting, which could split a secret, and across lines, which a secret can span.
		clean := strings.ToValidUTF8(strings.ReplaceAll(j.secrets.redactSecrets(j.in.Job.ID, string(tail)), "\x00", ""), "\uFFFD")
		kept := strings.ToValidUTF8(clean[max(0, len(clean)-command.MaxJobLog):], "")
		tail, dropped = append(tail[:0], kept...), dropped+int64(len(clean)-len(kept))
	}
	err := j.engine.Logs(ctx, id, time.Time{}, 0, func(_ time.Time, line string) {
		if tail = append(append(tail, line...), '\n'); len(tail) > 4*command.MaxJobLog {
			trim()
		}
	})
	if err != nil && ctx.Err() == nil {
		j.log.Warn("failed to read the log of a job", "job", j.in.Job.ID, "error", err)
	}
	trim()
	return string(tail), dropped
}
