package genesis

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"os"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// keys holds the keys and passwords that the installer generates.
type keys struct {
	ca                      *pki.CA
	caPEM, caKeyPEM         []byte
	declaration             ed25519.PrivateKey
	registry                ed25519.PrivateKey
	initBuilder             ed25519.PrivateKey // signs the provenance of init builds
	token                   string             // the operator's API token
	controllerRole          string             // database password, like the next two fields
	catalogueRole           string
	superuser               string
	brokerAdmin             string
	controllerAccount, node string // broker passwords
}

// loadOrCreateKeys reads the installation's keys and creates the missing ones. An unreadable key is an error:
// replacing it would invalidate everything that depends on it.
func loadOrCreateKeys(l layout, mesh string) (*keys, error) {
	k := &keys{}
	if err := k.loadOrCreateCA(l, mesh); err != nil {
		return nil, err
	}
	for name, key := range map[string]*ed25519.PrivateKey{"declaration": &k.declaration, "registry": &k.registry, "builder": &k.initBuilder} {
		var err error
		if *key, err = loadOrCreateSigningKey(l.keyFile("signing-" + name + ".pem")); err != nil {
			return nil, fmt.Errorf("load %s key: %w", name, err)
		}
	}
	for name, password := range map[string]*string{
		"operator-token": &k.token, "controller-role": &k.controllerRole, "catalogue-role": &k.catalogueRole,
		"superuser": &k.superuser, "broker-admin": &k.brokerAdmin, "controller-account": &k.controllerAccount, "node-account": &k.node,
	} {
		var err error
		if *password, err = loadOrCreatePassword(l.keyFile(name)); err != nil {
			return nil, fmt.Errorf("load password %s: %w", name, err)
		}
	}
	return k, nil
}

func (k *keys) loadOrCreateCA(l layout, mesh string) error {
	if !exists(l.keyFile("ca.pem")) {
		ca, err := pki.NewCA("mesh " + mesh)
		if err != nil {
			return err
		}
		cert, key, err := ca.PEM()
		if err != nil {
			return err
		}
		// Write the key first, because the certificate's presence marks this step as done.
		if err := writeFile(l.keyFile("ca-key.pem"), key, 0o600); err != nil {
			return err
		}
		if err := writeFile(l.keyFile("ca.pem"), cert, 0o600); err != nil {
			return err
		}
	}
	return k.loadCA(l)
}

func (k *keys) loadCA(l layout) (err error) {
	if k.caPEM, err = os.ReadFile(l.keyFile("ca.pem")); err != nil {
		return err
	}
	if k.caKeyPEM, err = os.ReadFile(l.keyFile("ca-key.pem")); err != nil {
		return err
	}
	k.ca, err = pki.LoadCA(k.caPEM, k.caKeyPEM)
	return err
}

func loadOrCreateSigningKey(path string) (ed25519.PrivateKey, error) {
	if !exists(path) {
		_, key, err := ed25519.GenerateKey(rand.Reader)
		if err != nil {
			return nil, err
		}
		der, err := x509.MarshalPKCS8PrivateKey(key)
		if err != nil {
			return nil, err
		}
		if err := writeFile(path, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600); err != nil {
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
	if !exists(path) {
		random := make([]byte, 32)
		if _, err := rand.Read(random); err != nil {
			return "", err
		}
		if err := writeFile(path, []byte(base64.RawURLEncoding.EncodeToString(random)), 0o600); err != nil {
			return "", err
		}
	}
	text, err := os.ReadFile(path)
	return string(text), err
}

// ensureCertificate returns a server's certificate and key, issuing and storing them on first use.
func (k *keys) ensureCertificate(l layout, name string, hosts ...string) (certPEM, keyPEM []byte, err error) {
	certPath, keyPath := l.keyFile(name+".pem"), l.keyFile(name+"-key.pem")
	if !exists(certPath) {
		cert, key, err := k.ca.Issue(name, hosts)
		if err != nil {
			return nil, nil, err
		}
		if err := k.writeKeyPair(l, name, cert, key); err != nil {
			return nil, nil, err
		}
	}
	if certPEM, err = os.ReadFile(certPath); err != nil {
		return nil, nil, err
	}
	keyPEM, err = os.ReadFile(keyPath)
	return certPEM, keyPEM, err
}

func (k *keys) writeOperatorContext(l layout, mesh, url string) error {
	return writeJSON(l.operatorFile(), apiclient.ContextFile{Mesh: mesh, URL: url, Fingerprint: pki.Fingerprint(k.ca.Cert), Token: k.token})
}

func publicPEM(key ed25519.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}), nil
}

// issueModuleCertificates issues the certificates of the registry and broker modules. A container foundation
// has no renewal service, so the registry gets its own CA to renew with, and the broker's certificate lasts
// as long as the mesh's CA.
func (k *keys) issueModuleCertificates(l layout, node string, hosts []string) error {
	if !exists(l.keyFile(registryServer + ".pem")) {
		authority, err := pki.NewCA("registry of " + node)
		if err != nil {
			return err
		}
		certificate, key, err := authority.Issue(registryServer, hosts)
		if err != nil {
			return err
		}
		if key, err = authority.AppendCAKey(key); err != nil {
			return err
		}
		ca, _, err := authority.PEM()
		if err != nil {
			return err
		}
		if err := writeFile(l.keyFile(registryServer+"-ca.pem"), ca, 0o600); err != nil {
			return err
		}
		if err := k.writeKeyPair(l, registryServer, certificate, key); err != nil {
			return err
		}
	}
	if exists(l.keyFile(brokerServer + ".pem")) {
		return nil
	}
	certificate, key, err := k.ca.IssueUntilCAExpiry(brokerServer, hosts)
	if err != nil {
		return err
	}
	return k.writeKeyPair(l, brokerServer, certificate, key)
}

// registryCA returns the PEM certificate of the registry module's CA.
func (k *keys) registryCA(l layout) ([]byte, error) {
	return os.ReadFile(l.keyFile(registryServer + "-ca.pem"))
}

// writeKeyPair writes the key and then the certificate, whose presence marks the pair as complete.
func (k *keys) writeKeyPair(l layout, name string, certificate, key []byte) error {
	if err := writeFile(l.keyFile(name+"-key.pem"), key, 0o600); err != nil {
		return err
	}
	return writeFile(l.keyFile(name+".pem"), certificate, 0o600)
}
