// Package keys creates and stores an installation's CA, certificates, signing keys and passwords.
package keys

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"os"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/pki"
)

// Set holds the keys and passwords that the installer generates.
type Set struct {
	layout layout.Layout

	CA                             *pki.CA
	CAPEM, caKeyPEM                []byte
	Declaration                    ed25519.PrivateKey
	Registry                       ed25519.PrivateKey
	InitBuilder                    ed25519.PrivateKey // signs the provenance of the modules that the installer builds
	Token                          string             // the first operator's initial API token
	ControllerRole                 string             // the controller's PostgreSQL password
	CatalogueRole                  string             // the catalogue's PostgreSQL password
	Superuser                      string             // the PostgreSQL superuser's password
	BrokerAdmin                    string             // the broker administrator's password
	ControllerAccount, NodeAccount string             // broker passwords of the controller and of this machine's node
}

// Load reads the installation's existing keys. It returns an error if one is missing, instead of generating
// it.
func Load(l layout.Layout) (_ *Set, err error) {
	k := &Set{layout: l}
	if err := k.loadCA(); err != nil {
		return nil, fmt.Errorf("load CA: %w", err)
	}
	for name, key := range k.signingKeysByFile() {
		if *key, err = ReadSigningKey(l.KeyFile(name)); err != nil {
			return nil, fmt.Errorf("read signing key file %s: %w", name, err)
		}
	}
	for name, password := range k.passwordsByFile() {
		text, err := os.ReadFile(l.KeyFile(name))
		if err != nil {
			return nil, fmt.Errorf("read password file %s: %w", name, err)
		}
		*password = string(text)
	}
	return k, nil
}

// LoadOrCreate is like [Load], but first creates the missing keys. The caller must hold the installation's
// lock. An unreadable key is an error: replacing it would invalidate everything that depends on it.
func LoadOrCreate(l layout.Layout, mesh string) (*Set, error) {
	k := &Set{layout: l}
	if err := k.ensureCA(mesh); err != nil {
		return nil, fmt.Errorf("create CA: %w", err)
	}
	for name := range k.signingKeysByFile() {
		if err := ensureSigningKey(l.KeyFile(name)); err != nil {
			return nil, fmt.Errorf("create signing key file %s: %w", name, err)
		}
	}
	for name := range k.passwordsByFile() {
		if err := ensurePassword(l.KeyFile(name)); err != nil {
			return nil, fmt.Errorf("create password file %s: %w", name, err)
		}
	}
	return Load(l)
}

func (k *Set) signingKeysByFile() map[string]*ed25519.PrivateKey {
	return map[string]*ed25519.PrivateKey{
		"signing-declaration.pem": &k.Declaration, "signing-registry.pem": &k.Registry, "signing-builder.pem": &k.InitBuilder,
	}
}

func (k *Set) passwordsByFile() map[string]*string {
	return map[string]*string{
		"operator-token": &k.Token, "controller-role": &k.ControllerRole, "catalogue-role": &k.CatalogueRole, "superuser": &k.Superuser,
		"broker-admin": &k.BrokerAdmin, "controller-account": &k.ControllerAccount, "node-account": &k.NodeAccount,
	}
}

func (k *Set) ensureCA(mesh string) error {
	if files.Exists(k.layout.KeyFile("ca.pem")) {
		return nil
	}
	if err := k.recordSafeDefaults(); err != nil { // only a new installation has no CA
		return err
	}
	ca, err := pki.NewCA("mesh " + mesh)
	if err != nil {
		return err
	}
	cert, key, err := ca.PEM()
	if err != nil {
		return err
	}
	return k.writeKeyPair("ca", cert, key)
}

func (k *Set) loadCA() (err error) {
	if k.CAPEM, err = os.ReadFile(k.layout.KeyFile("ca.pem")); err != nil {
		return err
	}
	if k.caKeyPEM, err = os.ReadFile(k.layout.KeyFile("ca-key.pem")); err != nil {
		return err
	}
	k.CA, err = pki.LoadCA(k.CAPEM, k.caKeyPEM)
	return err
}

func ensureSigningKey(path string) error {
	if files.Exists(path) {
		return nil
	}
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	return fsutil.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600)
}

// ReadSigningKey reads a private key in PEM format.
func ReadSigningKey(path string) (ed25519.PrivateKey, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("signing key file %s is not PEM", path)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	key, ok := parsed.(ed25519.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("signing key file %s does not contain an Ed25519 key", path)
	}
	return key, nil
}

// ensurePassword writes 32 random bytes in URL-safe base64 to path, unless it exists.
func ensurePassword(path string) error {
	if files.Exists(path) {
		return nil
	}
	random := make([]byte, 32)
	_, _ = rand.Read(random) // never fails
	return fsutil.WriteFile(path, []byte(base64.RawURLEncoding.EncodeToString(random)), 0o600)
}

// PublicPEM returns the public key in PEM format.
func PublicPEM(key ed25519.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}), nil
}
