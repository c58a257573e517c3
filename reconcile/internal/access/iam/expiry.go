package iam

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	day = 24 * time.Hour
	// A token is reported in the last quarter of its lifetime, but at most expiryNotice before its end.
	expiryNotice = 30 * day
	// shortLifetime is the longest lifetime of a token that is meant to lapse.
	shortLifetime = 7 * day
)

// checkTokenExpiry reports the tokens that expire soon or have expired. It omits members and the installer's identity, whose
// expiry moves with each use.
func checkTokenExpiry(ctx context.Context, c *extension.Context) (findings []api.Finding, _ error) {
	rows, err := c.Store.Query(ctx, `
SELECT name, coalesce(renewed, created), expires FROM mesh.operators
WHERE expires IS NOT NULL AND (actions = '{}' OR renewed IS NOT NULL) AND name NOT IN (SELECT operator FROM mesh.group_members)
ORDER BY expires DESC, name`)
	if err != nil {
		return nil, fmt.Errorf("list the tokens that expire: %w", err)
	}
	tokens, err := pgx.CollectRows(rows, pgx.RowToStructByPos[struct {
		Operator        string
		Issued, Expires time.Time
	}])
	if err != nil {
		return nil, fmt.Errorf("list the tokens that expire: %w", err)
	}
	for _, token := range tokens {
		lifetime := token.Expires.Sub(token.Issued).Round(day)
		remaining := token.Expires.Sub(c.Clock.Now())
		if lifetime <= shortLifetime || remaining > min(lifetime/4, expiryNotice) {
			continue
		}
		verb := "expires"
		if remaining <= 0 {
			verb = "expired"
		}
		findings = append(findings, api.Finding{
			Check: "token.ends", Severity: extension.SeverityWarning,
			Message: fmt.Sprintf("the token of %s %s on %s", token.Operator, verb, token.Expires.UTC().Format(time.DateOnly)),
			Fix:     fmt.Sprintf("mesh operator token %[1]s --days %[2]d --out FILE, or mesh operator rm %[1]s", token.Operator, lifetime/day),
		})
	}
	return findings, nil
}
