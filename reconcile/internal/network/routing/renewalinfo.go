package routing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/mholt/acmez/v3/acme"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// The interval between two requests for a certificate's renewal information (RFC 9773). The CA's Retry-After selects it,
// within these limits.
const (
	defaultCheckInterval = 6 * time.Hour
	minCheckInterval     = time.Minute
	maxCheckInterval     = 24 * time.Hour
)

// checkBatchTimeout limits one run of workRenewalInfo. The next sync schedules the remaining certificates.
const checkBatchTimeout = time.Minute

// certificatesToCheck returns the ACME certificates in use whose renewal information is out of date.
func (s *meshState) certificatesToCheck() []certificate {
	return slices.DeleteFunc(s.served(), func(c certificate) bool {
		return c.source != api.CertificateFromACME || !s.renews(c) || s.now.Before(c.checkAt) || !s.now.Before(c.renewAt)
	})
}

// checkRenewalInfo implements the workRenewalInfo reconciler. A CA uses that information to have a certificate replaced
// that it has revoked, or is about to.
func checkRenewalInfo(ctx context.Context, run *extension.Run, _ string) (string, error) {
	s, err := readState(ctx, run.Store)
	if err != nil || s.account.settings == nil {
		return extension.Done, err
	}
	client := newACMEClient(*s.account.settings, nil)
	defer client.HTTPClient.CloseIdleConnections()
	batch, cancel := context.WithTimeout(ctx, checkBatchTimeout)
	defer cancel()
	for _, cert := range s.certificatesToCheck() {
		if batch.Err() != nil {
			break
		}
		if err := checkCertificateRenewal(ctx, run, client.Client, cert, s.now); err != nil {
			return "", fmt.Errorf("update the renewal date of certificate %s: %w", cert.name, err)
		}
	}
	return extension.Done, nil
}

func checkCertificateRenewal(ctx context.Context, run *extension.Run, client *acme.Client, cert certificate, now time.Time) error {
	leaf, err := pki.ParseCertificate([]byte(cert.chain))
	if err != nil {
		return err
	}
	requestCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	renewAt, interval := cert.renewAt, defaultCheckInterval
	info, err := client.GetRenewalInfo(requestCtx, leaf)
	switch {
	case err == nil:
		cert.knownTo, renewAt = client.Directory, chooseRenewalDate(cert.renewAt, leaf.NotBefore, leaf.NotAfter, info)
		if info.RetryAfter != nil {
			interval = min(max(time.Until(*info.RetryAfter), minCheckInterval), maxCheckInterval)
		}
	case !errors.Is(err, acme.ErrUnsupported):
		run.Log.Warn("failed to read a certificate's renewal information", "certificate", cert.name, "error", err)
	}
	return run.Tx(ctx, func(tx pgx.Tx) error {
		// The comparison keeps a renewal that an operator has requested meanwhile.
		_, err := tx.Exec(ctx, `UPDATE mesh.ingress_certificates SET renew_at = $3, check_at = $4, known_to = $5 WHERE id = $1 AND renew_at = $2`,
			cert.id, cert.renewAt, renewAt, now.Add(interval), cert.knownTo)
		if err != nil || renewAt.After(now) {
			return err
		}
		run.Log.Info("the CA asks to renew a certificate now", "certificate", cert.name, "explanation", info.ExplanationURL)
		return enqueueSync(ctx, run.Context, tx)
	})
}

// chooseRenewalDate keeps the planned date if it is in the CA's window. It always leaves a sixth of the lifetime for retries.
func chooseRenewalDate(planned, issued, expires time.Time, info acme.RenewalInfo) time.Time {
	if planned.Before(info.SuggestedWindow.Start) || planned.After(info.SuggestedWindow.End) {
		planned = info.SelectedTime
	}
	return slices.MinFunc([]time.Time{planned, expires.Add(-expires.Sub(issued) / 6)}, time.Time.Compare)
}
