package routing

import (
	"context"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/mail"
	"net/url"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/mholt/acmez/v3/acme"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

var accountKeySecret = extension.Secret{Name: "acme/key"}

// bindingSecret holds the external account binding for one CA.
func bindingSecret(directory string) extension.Secret {
	return extension.Secret{Name: "acme/binding/" + directory}
}

// account is the mesh's ACME account. Its key is the same for every CA.
type account struct {
	settings   *api.ACME // nil while ACME is off
	thumbprint string
	url        string           // at the CA of the settings; empty until the account has been registered there
	dns        *api.DNSProvider // nil without one
	meshDomain string           // of default host names; empty if none has been set
}

// isWithin reports whether name is one of the domains, or below one.
func isWithin(name string, domains []string) bool {
	return slices.ContainsFunc(domains, func(domain string) bool { return strings.HasSuffix("."+name, "."+domain) })
}

// covers reports whether certificates for host are ordered by ACME.
func (a account) covers(host string) bool {
	return a.settings != nil && !isWithin(host, []string{"localhost"}) && !a.excepts(host)
}

func (a account) excepts(host string) bool {
	return a.settings != nil && isWithin(host, a.settings.Except)
}

func readAccount(ctx context.Context, q extension.Queryer) (a account, err error) {
	err = q.QueryRow(ctx, `
SELECT settings, thumbprint, coalesce(urls->>(settings->>'directory'), ''), dns, coalesce((SELECT domain FROM mesh.default_domain), '')
FROM mesh.acme_account`).Scan(&a.settings, &a.thumbprint, &a.url, &a.dns, &a.meshDomain)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return a, fmt.Errorf("read the ACME account: %w", err)
	}
	return a, nil
}

// SetACME replaces the ACME settings; nil stops ordering. Failed orders are retried at once, and a change of directory
// renews all ACME certificates. It does not contact the CA.
func SetACME(ctx context.Context, c *extension.Context, tx pgx.Tx, settings *api.ACME) error {
	if settings != nil {
		if err := checkACME(*settings); err != nil {
			return &api.Error{Code: api.CodeInvalidInput, Message: "ACME: " + err.Error()}
		}
	}
	_, err := tx.Exec(ctx, `
WITH cleared AS (DELETE FROM mesh.acme_orders), outdated AS (
  UPDATE mesh.ingress_certificates SET renew_at = mesh.mesh_now()
  WHERE source = 'acme' AND $1::jsonb->>'directory' <> (SELECT coalesce(settings->>'directory', '') FROM mesh.acme_account))
INSERT INTO mesh.acme_account (settings) VALUES ($1) ON CONFLICT (singleton) DO UPDATE SET settings = excluded.settings`, settings)
	if err != nil {
		return fmt.Errorf("store the ACME settings: %w", err)
	}
	return enqueueSync(ctx, c, tx)
}

func checkACME(settings api.ACME) error {
	if u, err := url.Parse(settings.Directory); err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil {
		return errors.New("the directory must be an https URL without credentials")
	}
	if address, err := mail.ParseAddress(settings.Email); settings.Email != "" && (err != nil || address.Address != settings.Email) {
		return fmt.Errorf("%q is not an email address", settings.Email)
	}
	if settings.CA != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(settings.CA)) {
		return errors.New("the directory's CA is not a PEM certificate")
	}
	for _, domain := range settings.Except {
		if err := schema.CheckHostName(domain); err != nil {
			return err
		}
	}
	return nil
}

func configureACME(ctx context.Context, c *extension.MethodContext, in api.CertificateACMEIn) (api.None, error) {
	if err := SetACME(ctx, c.Context, c.Tx, in.ACME); err != nil || in.EABKeyID+in.EABKey == "" {
		return api.None{}, err
	}
	binding := acme.EAB{KeyID: in.EABKeyID, MACKey: strings.TrimRight(in.EABKey, "=")}
	if key, err := base64.RawURLEncoding.DecodeString(binding.MACKey); err != nil || len(key) == 0 || binding.KeyID == "" || in.ACME == nil {
		return api.None{}, &api.Error{
			Code: api.CodeInvalidInput, Message: "ACME: an external account binding needs a directory, a key ID and a base64url key",
		}
	}
	encoded, err := json.Marshal(binding)
	if err != nil {
		return api.None{}, err
	}
	// Another binding is a reason to register again. The same one is not, since the CA may accept it only once.
	_, err = c.Tx.Exec(ctx, `
UPDATE mesh.acme_account SET urls = CASE WHEN binding_ids->>$1::text = $2::text THEN urls ELSE urls - $1::text END,
  binding_ids = binding_ids || jsonb_build_object($1::text, $2::text)`, in.ACME.Directory, binding.KeyID)
	if err != nil {
		return api.None{}, fmt.Errorf("store the ACME account's binding: %w", err)
	}
	return api.None{}, c.Secrets.Put(ctx, c.Tx, bindingSecret(in.ACME.Directory), encoded)
}

func createAccountKey(ctx context.Context, c *extension.Context) error {
	key, der, err := generateKey()
	if err != nil {
		return err
	}
	thumbprint, err := (&acme.Account{PrivateKey: key}).Thumbprint()
	if err != nil {
		return err
	}
	return c.Transact(ctx, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, `UPDATE mesh.acme_account SET thumbprint = $1`, thumbprint); err != nil {
			return fmt.Errorf("store the ACME account's key: %w", err)
		}
		return c.Secrets.Put(ctx, tx, accountKeySecret, der)
	})
}
