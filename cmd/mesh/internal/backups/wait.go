package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
)

// maxBackupWaitInterval limits the delay between attempts, each of which is in the audit log.
const maxBackupWaitInterval = 10 * time.Second

// backupWaiter is an [api.Caller] that repeats a call for as long as a scheduled backup refuses it.
type backupWaiter struct {
	client   api.Caller
	progress io.Writer
}

// AfterScheduledBackups returns a caller that waits for a scheduled backup if one blocks its request.
func AfterScheduledBackups(a *cli.App, client api.Caller) api.Caller {
	return backupWaiter{client: client, progress: a.Stderr}
}

// Post implements [api.Caller].
func (w backupWaiter) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	var awaited string
	for attempt := 0; ; attempt++ {
		response, err := w.client.Post(ctx, path, body)
		refusal, ok := errors.AsType[*api.Error](err)
		if !ok || refusal.Reason != api.ReasonScheduledBackup {
			return response, err
		}
		if refusal.Subject != awaited {
			awaited = refusal.Subject
			fmt.Fprintf(w.progress, "  %s  waiting for the scheduled backup of %s; mesh backup cancel %[2]s ends it\n", time.Now().Format(time.TimeOnly), awaited)
		}
		if !backoff.Sleep(ctx, backoff.Exponential(BackupPollInterval, maxBackupWaitInterval, attempt)) {
			return nil, err
		}
	}
}
