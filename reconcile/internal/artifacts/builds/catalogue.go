package builds

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// The catalogue counts as unresponsive once its heartbeat is older than maxMissedPolls poll intervals plus
// pollGrace. pollGrace allows for slow polls when the interval is short.
const (
	maxMissedPolls = 3
	pollGrace      = time.Minute
)

// Catalogue returns the health of the catalogue. While the catalogue is not polling repositories, the
// controller does not learn of new commits.
func Catalogue(ctx context.Context, q inventory.Queryer) (api.Catalogue, error) {
	var heartbeat *time.Time
	var now time.Time
	var poll time.Duration
	c := api.Catalogue{State: api.CatalogueOK}
	err := q.QueryRow(ctx, `
SELECT led_at, poll, catalogue.mesh_now() FROM catalogue.instances ORDER BY led_at DESC NULLS LAST LIMIT 1`).Scan(&heartbeat, &poll, &now)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return c, fmt.Errorf("read catalogue heartbeat: %w", err)
	}
	if heartbeat == nil {
		return api.Catalogue{State: api.CatalogueAbsent, Message: "the catalogue has not polled any repository yet"}, nil
	}
	c.Spoke, c.Poll = *heartbeat, int(poll.Seconds())
	if silent := now.Sub(*heartbeat); silent > maxMissedPolls*poll+pollGrace {
		c.State = api.CatalogueSilent
		c.Message = fmt.Sprintf("the catalogue polls every %s but has sent no heartbeat for %s: newer commits are unknown",
			poll, silent.Round(time.Second))
	}
	return c, nil
}

// checkCatalogue returns findings for an inactive catalogue and for repositories that it cannot read.
func checkCatalogue(ctx context.Context, q inventory.Queryer) ([]api.Finding, error) {
	var findings []api.Finding
	state, err := Catalogue(ctx, q)
	if err != nil {
		return nil, err
	}
	if state.State != api.CatalogueOK {
		findings = append(findings, api.Finding{
			Check: "catalogue.silent", Severity: extension.SeverityError, Message: state.Message,
			Fix: "check that the catalogue module is running (mesh why catalogue) and can reach the database",
		})
	}
	all, err := Repositories(ctx, q)
	if err != nil {
		return findings, err
	}
	for _, r := range all {
		if r.Remedy == "" {
			continue
		}
		severity := extension.SeverityWarning
		if r.State == api.RepositorySuspended {
			severity = extension.SeverityInfo
		}
		findings = append(findings, api.Finding{
			Check: "repository." + r.State, Severity: severity,
			Message: strings.TrimSuffix(r.URL+": "+strings.TrimPrefix(r.Message, r.URL+": "), ": ") + formatLastPollSuffix(r), Fix: r.Remedy,
		})
	}
	return findings, nil
}

// formatLastPollSuffix returns a message suffix with the time of the repository's last successful poll.
func formatLastPollSuffix(r api.Repository) string {
	if r.LastSuccess.IsZero() {
		return "; it was never read"
	}
	return "; last read " + r.LastSuccess.UTC().Format(time.RFC3339)
}
