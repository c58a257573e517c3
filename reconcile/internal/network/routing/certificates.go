package routing

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// certificateKey is the primary key of a stored certificate.
type certificateKey struct{ source, name string }

type certificate struct {
	certificateKey
	id               string // changes whenever the certificate is replaced
	hosts            []string
	chain            string
	expires, renewAt time.Time
	checkAt          time.Time // when to request its renewal information
	knownTo          string    // the ACME directory that has returned renewal information for it
}

// newCertificate describes a PEM chain. It is due for renewal after two thirds of its lifetime.
func newCertificate(key certificateKey, chain []byte) (certificate, error) {
	leaf, err := pki.ParseCertificate(chain)
	if err != nil {
		return certificate{}, fmt.Errorf("parse certificate %s: %w", key.name, err)
	}
	hosts := make([]string, len(leaf.DNSNames))
	for i, name := range leaf.DNSNames {
		hosts[i] = strings.ToLower(name)
	}
	return certificate{
		certificateKey: key, id: rand.Text(), hosts: hosts, chain: string(chain),
		expires: leaf.NotAfter, renewAt: leaf.NotAfter.Add(-leaf.NotAfter.Sub(leaf.NotBefore) / 3),
	}, nil
}

func keySecret(certificateID string) extension.Secret {
	return extension.Secret{Name: "key/" + certificateID}
}

func (s *meshState) readCertificates(ctx context.Context, q extension.Queryer) error {
	rows, err := q.Query(ctx, `
SELECT source, name, id, hosts, chain, expires_at, renew_at, check_at, known_to FROM mesh.ingress_certificates ORDER BY expires_at DESC, name`)
	if err != nil {
		return err
	}
	all, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (c certificate, err error) {
		err = row.Scan(&c.source, &c.name, &c.id, &c.hosts, &c.chain, &c.expires, &c.renewAt, &c.checkAt, &c.knownTo)
		return c, err
	})
	for _, c := range all {
		s.certificates[c.certificateKey] = c
		if c.source == api.CertificateFromOperator {
			s.supplied = append(s.supplied, c)
		}
	}
	return err
}

// lockCertificate serialises changes to a certificate, which may not exist yet.
func lockCertificate(ctx context.Context, tx pgx.Tx, key certificateKey) error {
	_, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('certificate ' || $1), hashtext($2))`, key.source, key.name)
	return err
}

// storeCertificate adds or replaces a certificate and its private key.
func storeCertificate(ctx context.Context, c *extension.Context, tx pgx.Tx, cert certificate, privateKey []byte) error {
	if _, err := deleteCertificate(ctx, c, tx, cert.certificateKey); err != nil {
		return err
	}
	_, err := tx.Exec(ctx, `
INSERT INTO mesh.ingress_certificates (source, name, id, hosts, chain, expires_at, renew_at) VALUES ($1, $2, $3, $4, $5, $6, $7)`,
		cert.source, cert.name, cert.id, cert.hosts, cert.chain, cert.expires, cert.renewAt)
	if err != nil {
		return fmt.Errorf("store certificate %s: %w", cert.name, err)
	}
	return c.Secrets.Put(ctx, tx, keySecret(cert.id), privateKey)
}

func deleteCertificate(ctx context.Context, c *extension.Context, tx pgx.Tx, key certificateKey) (found bool, err error) {
	if err := lockCertificate(ctx, tx, key); err != nil {
		return false, err
	}
	var id string
	err = tx.QueryRow(ctx, `DELETE FROM mesh.ingress_certificates WHERE source = $1 AND name = $2 RETURNING id`, key.source, key.name).Scan(&id)
	if errors.Is(err, pgx.ErrNoRows) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("delete certificate %s: %w", key.name, err)
	}
	return true, c.Secrets.Delete(ctx, tx, keySecret(id))
}

// renewCertificate makes the certificate of a host or wildcard name due now, and clears the backoff of a failed order.
func renewCertificate(ctx context.Context, c *extension.MethodContext, in api.CertificateRef) (api.None, error) {
	s, err := readState(ctx, c.Tx)
	if err != nil {
		return api.None{}, err
	}
	switch current := s.certificateFor(in.Name); {
	case current.id == "" && !slices.Contains(s.pendingOrders(), in.Name):
		return api.None{}, &api.Error{Code: api.CodeNotFound, Message: "there is no certificate for " + in.Name, Remedy: "mesh route ls"}
	case current.id != "" && !s.renews(current):
		return api.None{}, &api.Error{
			Code: api.CodeConflict, Message: "Mesh does not renew the certificate for " + in.Name, Remedy: replacementRemedy(current),
		}
	}
	_, err = c.Tx.Exec(ctx, `
WITH cleared AS (DELETE FROM mesh.acme_orders WHERE host = $2)
UPDATE mesh.ingress_certificates SET renew_at = mesh.mesh_now() WHERE (source, name) IN (('mesh', $1), ('acme', $2))`, in.Name, s.account.orderName(in.Name))
	if err != nil {
		return api.None{}, fmt.Errorf("schedule the renewal of certificate %s: %w", in.Name, err)
	}
	return api.None{}, enqueueSync(ctx, c.Context, c.Tx)
}

// renews reports whether Mesh replaces the certificate by itself.
func (s *meshState) renews(c certificate) bool {
	return c.source == api.CertificateFromMesh || (c.source == api.CertificateFromACME && s.account.covers(c.name))
}

// pruneCertificates deletes what was issued for hosts that no longer have a route. ACME certificates stay until they
// expire, so that a route that returns does not count against the CA's rate limits.
func pruneCertificates(ctx context.Context, c *extension.Context, tx pgx.Tx, limits extension.PruneLimits) (bool, error) {
	var stopped meshState
	if err := stopped.readRetainedRoutes(ctx, tx); err != nil {
		return false, err
	}
	rows, err := tx.Query(ctx, `
WITH routed AS (SELECT host FROM mesh.routes UNION SELECT unnest($2::text[]) UNION SELECT host FROM mesh.exposed_services),
used AS (SELECT host FROM routed UNION SELECT regexp_replace(host, '^[^.]*', '*') FROM routed),
abandoned AS (DELETE FROM mesh.acme_orders WHERE host NOT IN (SELECT host FROM used))
DELETE FROM mesh.ingress_certificates WHERE id IN (
  SELECT id FROM mesh.ingress_certificates
  WHERE (source = 'mesh' OR source = 'acme' AND expires_at < mesh.mesh_now()) AND name NOT IN (SELECT host FROM used) LIMIT $1)
RETURNING id`, limits.Batch, stopped.hosts())
	if err != nil {
		return false, fmt.Errorf("delete unused certificates: %w", err)
	}
	ids, err := pgx.CollectRows(rows, pgx.RowTo[string])
	for _, id := range ids {
		if err := c.Secrets.Delete(ctx, tx, keySecret(id)); err != nil {
			return false, err
		}
	}
	return len(ids) == limits.Batch, err
}
