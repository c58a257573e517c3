package catalogue

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/schema"
)

// loadCredential returns a repository's decrypted git credential, or nil if there is none. If this catalogue
// instance cannot decrypt the credential, the error is a [*git.Error].
func (s *Service) loadCredential(ctx context.Context, repo repository) (*git.Credential, error) {
	var sealed schema.Sealed
	err := s.pool.QueryRow(ctx, `
SELECT coalesce(v.recipient, ''), coalesce(v.info, ''), coalesce(v.data, '')
FROM catalogue.secrets c
LEFT JOIN catalogue.sealed v ON v.repository_id = c.repository_id AND v.purpose = c.purpose AND v.recipient = $3
WHERE c.repository_id = $1 AND c.purpose = $2`, repo.credentialOwner(), pki.RepositoryCredential, s.config.Key.Fingerprint).
		Scan(&sealed.Recipient, &sealed.Info, &sealed.Data)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("load git credential for repository %s: %w", repo.URL, err)
	}
	if sealed.Recipient == "" {
		return nil, git.Errorf(git.AuthenticationFailed, "%s: credential is not sealed to this catalogue's new key; set the credential again", repo.URL)
	}
	var c git.Credential
	plaintext, err := pki.OpenRepository(s.config.Key.private, pki.RepositoryCredential, repo.remote(), sealed)
	if err != nil || json.Unmarshal(plaintext, &c) != nil {
		return nil, git.Errorf(git.AuthenticationFailed, "%s: cannot decrypt credential; set the credential again", repo.URL)
	}
	return &c, nil
}

// pendingSeal is a repository secret that still has to be encrypted for a recipient, such as a new builder.
// The Mine field is the secret as encrypted for the catalogue itself. The Public field is the recipient's
// public key.
type pendingSeal struct {
	Repository int64
	URL        string
	Purpose    string
	Version    int64
	Mine       schema.Sealed
	Public     []byte
}

func scanPendingSeal(row pgx.CollectableRow) (m pendingSeal, err error) {
	err = row.Scan(&m.Repository, &m.URL, &m.Purpose, &m.Version, &m.Mine.Recipient, &m.Mine.Info, &m.Mine.Data, &m.Public)
	return m, err
}

func (m pendingSeal) seal(own Key) (schema.Sealed, error) {
	plaintext, err := pki.OpenRepository(own.private, m.Purpose, m.URL, m.Mine)
	if err != nil {
		return schema.Sealed{}, err
	}
	return pki.SealRepository(m.Public, m.Purpose, m.URL, m.Version, plaintext)
}

// shareSecretsWithNewRecipients re-encrypts repository secrets for the catalogue instances and builders that
// cannot read them yet. Builders get only Git credentials; catalogue instances also get webhook secrets.
// Secrets that this instance cannot decrypt are skipped.
func (s *Service) shareSecretsWithNewRecipients(ctx context.Context) error {
	list, err := store.Rows(ctx, s.pool, scanPendingSeal, "list repository secrets to share with new builders and catalogue instances", `
SELECT r.id, r.url, c.purpose, c.version, mine.recipient, mine.info, mine.data, t.public_key
FROM catalogue.secrets c
JOIN catalogue.repositories r ON r.id = c.repository_id
JOIN catalogue.sealed mine ON mine.repository_id = c.repository_id AND mine.purpose = c.purpose AND mine.recipient = $1
CROSS JOIN (SELECT fingerprint, public_key, true AS every FROM catalogue.instances
  UNION SELECT fingerprint, public_key, false FROM catalogue.recipients) t
WHERE (t.every OR c.purpose = $2) AND NOT EXISTS (SELECT FROM catalogue.sealed s
  WHERE s.repository_id = c.repository_id AND s.purpose = c.purpose AND s.recipient = t.fingerprint)
ORDER BY r.id, c.purpose`, s.config.Key.Fingerprint, pki.RepositoryCredential)
	if err != nil {
		return err
	}
	for _, m := range list {
		if err := s.reencryptRepositorySecret(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) reencryptRepositorySecret(ctx context.Context, m pendingSeal) error {
	sealed, err := m.seal(s.config.Key)
	if err != nil {
		s.log.Warn("failed to seal repository secret to a new recipient", "repository", m.URL, "purpose", m.Purpose, "error", err)
		return nil
	}
	// The secret may have been replaced since it was read. To avoid storing an outdated value, insert the
	// ciphertext only if the secret's version is unchanged, and lock its row during the insert.
	return store.Exec(ctx, s.pool, "store encrypted "+m.Purpose+" secret for repository "+m.URL, `
WITH current AS (SELECT FROM catalogue.secrets WHERE repository_id = $1 AND purpose = $2 AND version = $3 FOR SHARE)
INSERT INTO catalogue.sealed (repository_id, purpose, recipient, info, data) SELECT $1, $2, $4::text, $5::text, $6::bytea FROM current ON CONFLICT DO NOTHING`,
		m.Repository, m.Purpose, m.Version, sealed.Recipient, sealed.Info, sealed.Data)
}
