package routing

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	requestTimeout = 30 * time.Second
	orderTimeout   = 90 * time.Second
	// dnsOrderTimeout allows for the record to spread. Together with the first retry's delay, it must stay below ReadyTimeout.
	dnsOrderTimeout = 150 * time.Second
	// startupGrace is how long a first order waits for the ingresses of a module's other nodes, at which DNS may point.
	startupGrace = 5 * time.Minute
)

// order is a row of mesh.acme_orders.
type order struct {
	attempts int
	failure  string
	retryAt  time.Time
}

// retryDelay grows fast enough to allow only four attempts in the first hour, because CAs limit failed validations.
// After a day it is a day: Let's Encrypt pauses a name that keeps failing more often than that.
func retryDelay(earlierAttempts int) time.Duration {
	const attemptsOnFirstDay = 27
	if earlierAttempts+1 >= attemptsOnFirstDay {
		return 24 * time.Hour
	}
	delays := []time.Duration{2 * time.Minute, 8 * time.Minute, 20 * time.Minute, time.Hour}
	return delays[min(earlierAttempts, len(delays)-1)]
}

func (s *meshState) readOrders(ctx context.Context, q extension.Queryer) (err error) {
	if s.account, err = readAccount(ctx, q); err != nil || s.account.settings == nil {
		return err
	}
	err = q.QueryRow(ctx, `
SELECT ARRAY(SELECT DISTINCT host FROM mesh.routes WHERE module IN (
  SELECT module FROM mesh.assignments WHERE made_at > mesh.mesh_now() - $1::interval AND node <> ALL($2)))`,
		startupGrace, s.ingressNodes(func(ingress) bool { return true })).Scan(&s.starting)
	if err != nil {
		return err
	}
	rows, err := q.Query(ctx, `SELECT host, attempts, error, retry_at FROM mesh.acme_orders`)
	if err != nil {
		return err
	}
	var host string
	var o order
	_, err = pgx.ForEachRow(rows, []any{&host, &o.attempts, &o.failure, &o.retryAt}, func() error {
		s.orders[host] = o
		return nil
	})
	return err
}

// needsOrder reports whether host should get a first or renewed certificate by ACME.
func (s *meshState) needsOrder(host string) bool {
	return s.account.covers(host) && s.certificateFor(host).source != api.CertificateFromOperator &&
		!s.now.Before(s.certificates[certificateKey{api.CertificateFromACME, s.account.orderName(host)}].renewAt)
}

// pendingOrders returns the sorted host and wildcard names for which a certificate is needed.
func (s *meshState) pendingOrders() (names []string) {
	for _, host := range s.hosts() {
		if s.needsOrder(host) {
			names = append(names, s.account.orderName(host))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// namesToOrder lists the names whose order can start now. For HTTP-01 the CA may call any ingress, so all must know the account.
func (s *meshState) namesToOrder() []string {
	if s.account.thumbprint == "" {
		return nil
	}
	ingressesReady := slices.ContainsFunc(s.ingresses, s.isCurrent) && !slices.ContainsFunc(s.ingresses, s.isAwaited)
	return slices.DeleteFunc(s.pendingOrders(), func(name string) bool {
		canValidate := s.account.usesDNS(name) || (ingressesReady && !slices.Contains(s.starting, name))
		return !canValidate || s.now.Before(s.orders[name].retryAt)
	})
}

func enqueueOrders(ctx context.Context, c *extension.Context, s *meshState) error {
	return c.Transact(ctx, func(tx pgx.Tx) error {
		if len(s.certificatesToCheck()) > 0 {
			if err := c.Work.Enqueue(ctx, tx, workRenewalInfo, syncKey, time.Time{}); err != nil {
				return err
			}
		}
		return c.Work.EnqueueMany(ctx, tx, workOrder, s.namesToOrder())
	})
}

// orderCertificate implements the workOrder reconciler. Its lease makes it the only one in the mesh to order for host,
// which may be a wildcard.
func orderCertificate(ctx context.Context, run *extension.Run, host string) (string, error) {
	s, err := readState(ctx, run.Store)
	if err != nil || !slices.Contains(s.namesToOrder(), host) {
		return extension.Done, err
	}
	// The attempt is recorded first, so that a controller that keeps crashing backs off too.
	err = run.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `
INSERT INTO mesh.acme_orders AS o (host, attempts, retry_at) VALUES ($1, 1, $2)
ON CONFLICT (host) DO UPDATE SET attempts = o.attempts + 1, retry_at = $2`, host, s.now.Add(retryDelay(s.orders[host].attempts)))
		return err
	})
	if err != nil {
		return "", fmt.Errorf("record the ACME order for %s: %w", host, err)
	}
	cert, privateKey, failure := obtainCertificate(ctx, run.Context, s.account, host, s.replacedBy(host))
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		if failure != nil {
			return failOrder(ctx, run.Context, tx, host, failure)
		}
		return completeOrder(ctx, run.Context, tx, cert, privateKey)
	})
}

// replacedBy returns the certificate that an order should name as its predecessor, or nil. Let's Encrypt exempts such
// renewals from its rate limits. A CA may refuse the name, so retries omit it.
func (s *meshState) replacedBy(name string) *x509.Certificate {
	old := s.certificates[certificateKey{api.CertificateFromACME, name}]
	if old.knownTo != s.account.settings.Directory || s.orders[name].attempts > 0 {
		return nil
	}
	leaf, _ := pki.ParseCertificate([]byte(old.chain)) // it was parsed before it was stored
	return leaf
}

func failOrder(ctx context.Context, c *extension.Context, tx pgx.Tx, host string, failure error) error {
	message := store.SanitizeText(fmt.Sprintf("%.1000s", failure.Error()))
	if _, err := tx.Exec(ctx, `UPDATE mesh.acme_orders SET error = $2 WHERE host = $1`, host, message); err != nil {
		return fmt.Errorf("record the failed ACME order for %s: %w", host, err)
	}
	return c.Events.Publish(ctx, tx, extension.Event{
		Type: "certificate.failed", Subject: extension.Resource{Type: "certificate", ID: host}, Data: map[string]any{"error": message},
	})
}

func completeOrder(ctx context.Context, c *extension.Context, tx pgx.Tx, cert certificate, privateKey []byte) error {
	if err := storeCertificate(ctx, c, tx, cert, privateKey); err != nil {
		return err
	}
	// If the order is gone, an operator changed the settings while it ran, and the certificate may be from the wrong CA.
	_, err := tx.Exec(ctx, `
WITH completed AS (DELETE FROM mesh.acme_orders WHERE host = $1 RETURNING host)
UPDATE mesh.ingress_certificates SET renew_at = mesh.mesh_now() WHERE id = $2 AND NOT EXISTS (SELECT FROM completed)`, cert.name, cert.id)
	if err != nil {
		return fmt.Errorf("complete the ACME order for %s: %w", cert.name, err)
	}
	if err := enqueueSync(ctx, c, tx); err != nil {
		return err
	}
	return c.Events.Publish(ctx, tx, extension.Event{
		Type: "certificate.issued", Subject: extension.Resource{Type: "certificate", ID: cert.name}, Data: map[string]any{"expires": cert.expires},
	})
}
