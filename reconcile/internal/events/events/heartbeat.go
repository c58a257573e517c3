package events

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const heartbeatInterval = time.Minute

// sendHeartbeats requests each heartbeat's URL once. It does so in parallel, so that a slow receiver delays no other.
func sendHeartbeats(ctx context.Context, run *extension.Run, _ string) (string, error) {
	receivers, err := readReceivers(ctx, run.Store, `format = $1`, api.WebhookHeartbeat)
	if err != nil {
		return "", err
	}
	var group errgroup.Group
	for _, to := range receivers {
		group.Go(func() error { return sendAndRecordHeartbeat(ctx, run, to) })
	}
	return extension.Done, group.Wait()
}

func sendAndRecordHeartbeat(ctx context.Context, run *extension.Run, to receiver) error {
	s, err := newSender(ctx, run.Context, to)
	if err == nil {
		err = s.sendHeartbeat(ctx)
	}
	var problem string
	if err != nil {
		problem = fmt.Sprintf("%.500s", plainText(err.Error()))
	}
	return run.Tx(ctx, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, `UPDATE mesh.webhooks SET problem = $2 WHERE id = $1 AND problem <> $2`, to.ID, problem); err != nil {
			return fmt.Errorf("record the heartbeat of webhook %s: %w", to.ID, err)
		}
		return nil
	})
}

func (s *sender) sendHeartbeat(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.URL, nil)
	if err != nil {
		return withoutURL(err)
	}
	request.Header.Set("User-Agent", "mesh")
	request.Header.Set("Cache-Control", "no-cache")
	if s.token != "" {
		request.Header.Set("Authorization", "Bearer "+s.token)
	}
	return withoutURL(extension.Post(request))
}
