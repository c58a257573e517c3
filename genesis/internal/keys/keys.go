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
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// Set holds the keys and passwords that the installer generates.
type Set struct {
	layout layout.Layout

	CA                             *pki.CA
	CAPEM, caKeyPEM                []byte
	Declaration                    ed25519.PrivateKey
	Registry                       ed25519.PrivateKey
	InitBuilder                    ed25519.PrivateKey // signs the provenance of init builds
	Token                          string             // the operator's API token
	ControllerRole                 string             // database password, like the next two fields
	CatalogueRole                  string
	Superuser                      string
	BrokerAdmin                    string
	ControllerAccount, NodeAccount string // broker passwords
}

// LoadOrCreate reads the installation's keys and creates the missing ones. An unreadable key is an error:
// replacing it would invalidate everything that depends on it.
func LoadOrCreate(l layout.Layout, mesh string) (*Set, error) {
	k := &Set{layout: l}
	if err := k.loadOrCreateCA(mesh); err != nil {
		return nil, err
	}
	for name, key := range map[string]*ed25519.PrivateKey{"declaration": &k.Declaration, "registry": &k.Registry, "builder": &k.InitBuilder} {
		var err error
		if *key, err = LoadOrCreateSigningKey(l.KeyFile("signing-" + name + ".pem")); err != nil {
			return nil, fmt.Errorf("load %s key: %w", name, err)
		}
	}
	for name, password := range map[string]*string{
		"operator-token": &k.Token, "controller-role": &k.ControllerRole, "catalogue-role": &k.CatalogueRole,
		"superuser": &k.Superuser, "broker-admin": &k.BrokerAdmin, "controller-account": &k.ControllerAccount, "node-account": &k.NodeAccount,
	} {
		var err error
		if *password, err = loadOrCreatePassword(l.KeyFile(name)); err != nil {
			return nil, fmt.Errorf("load password %s: %w", name, err)
		}
	}
	return k, nil
}

func (k *Set) loadOrCreateCA(mesh string) error {
	if !fsutil.Exists(k.layout.KeyFile("ca.pem")) {
		ca, err := pki.NewCA("mesh " + mesh)
		if err != nil {
			return err
		}
		cert, key, err := ca.PEM()
		if err != nil {
			return err
		}
		// Write the key first, because the certificate's presence marks this step as done.
		if err := fsutil.WriteFile(k.layout.KeyFile("ca-key.pem"), key, 0o600); err != nil {
			return err
		}
		if err := fsutil.WriteFile(k.layout.KeyFile("ca.pem"), cert, 0o600); err != nil {
			return err
		}
	}
	return k.loadCA()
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

// LoadOrCreateSigningKey reads the key in path, creating it if it is missing.
func LoadOrCreateSigningKey(path string) (ed25519.PrivateKey, error) {
	if !fsutil.Exists(path) {
		_, key, err := ed25519.GenerateKey(rand.Reader)
		if err != nil {
			return nil, err
		}
		der, err := x509.MarshalPKCS8PrivateKey(key)
		if err != nil {
			return nil, err
		}
		if err := fsutil.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600); err != nil {
			return nil, err
		}
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("%s is not PEM", path)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	key, ok := parsed.(ed25519.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("%s is not an ed25519 key", path)
	}
	return key, nil
}

// loadOrCreatePassword returns the password in path. A new one is 32 random bytes in URL-safe base64.
func loadOrCreatePassword(path string) (string, error) {
	if !fsutil.Exists(path) {
		random := make([]byte, 32)
		if _, err := rand.Read(random); err != nil {
			return "", err
		}
		if err := fsutil.WriteFile(path, []byte(base64.RawURLEncoding.EncodeToString(random)), 0o600); err != nil {
			return "", err
		}
	}
	text, err := os.ReadFile(path)
	return string(text), err
}

// WriteOperatorContext writes the operator's CLI context file.
func (k *Set) WriteOperatorContext(mesh, url string) error {
	return fsutil.WriteJSON(k.layout.OperatorFile(), apiclient.ContextFile{
		Mesh: mesh, URL: url, Fingerprint: pki.Fingerprint(k.CA.Cert), Token: k.Token,
	})
}

// PublicPEM returns the public key in PEM format.
func PublicPEM(key ed25519.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}), nil
}
