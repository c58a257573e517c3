package keys

import (
	"os"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/pki"
)

// Base names of the servers' certificate and key files.
const (
	RegistryServer = "registry"
	BrokerServer   = "broker"
)

// EnsureCertificate returns a server's certificate and key, issuing and storing them on first use.
func (k *Set) EnsureCertificate(name string, hosts ...string) (certPEM, keyPEM []byte, err error) {
	certPath, keyPath := k.layout.KeyFile(name+".pem"), k.layout.KeyFile(name+"-key.pem")
	if !files.Exists(certPath) {
		cert, key, err := k.CA.Issue(name, hosts)
		if err != nil {
			return nil, nil, err
		}
		if err := k.writeKeyPair(name, cert, key); err != nil {
			return nil, nil, err
		}
	}
	if certPEM, err = os.ReadFile(certPath); err != nil {
		return nil, nil, err
	}
	keyPEM, err = os.ReadFile(keyPath)
	return certPEM, keyPEM, err
}

// IssueModuleCertificates issues TLS certificates for a registry and broker that run in containers.
//
// No service renews certificates in such an installation. The registry therefore gets a separate CA, so that
// it can renew its own certificate. The broker gets a certificate that lasts as long as the mesh's CA.
func (k *Set) IssueModuleCertificates(node string, hosts []string) error {
	if !files.Exists(k.layout.KeyFile(RegistryServer + ".pem")) {
		authority, err := pki.NewCA("registry of " + node)
		if err != nil {
			return err
		}
		certificate, key, err := authority.Issue(RegistryServer, hosts)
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
		if err := fsutil.WriteFile(k.layout.KeyFile(RegistryServer+"-ca.pem"), ca, 0o600); err != nil {
			return err
		}
		if err := k.writeKeyPair(RegistryServer, certificate, key); err != nil {
			return err
		}
	}
	if files.Exists(k.layout.KeyFile(BrokerServer + ".pem")) {
		return nil
	}
	certificate, key, err := k.CA.IssueUntilCAExpiry(BrokerServer, hosts)
	if err != nil {
		return err
	}
	return k.writeKeyPair(BrokerServer, certificate, key)
}

// ReplaceProcessCertificates is like [Set.IssueModuleCertificates], for an installation whose registry has been a
// process until now. A restore needs the module's certificate.
func (k *Set) ReplaceProcessCertificates(node string, hosts []string) error {
	if !files.Exists(k.layout.KeyFile(RegistryServer + "-ca.pem")) {
		if err := os.RemoveAll(k.layout.KeyFile(RegistryServer + ".pem")); err != nil {
			return err
		}
	}
	return k.IssueModuleCertificates(node, hosts)
}

// RegistryCA returns the PEM certificate of the registry module's CA.
func (k *Set) RegistryCA() ([]byte, error) {
	return os.ReadFile(k.layout.KeyFile(RegistryServer + "-ca.pem"))
}

// writeKeyPair writes a key and its certificate. It writes the certificate last, so that an existing
// certificate file means that both are complete.
func (k *Set) writeKeyPair(name string, certificate, key []byte) error {
	if err := fsutil.WriteFile(k.layout.KeyFile(name+"-key.pem"), key, 0o600); err != nil {
		return err
	}
	return fsutil.WriteFile(k.layout.KeyFile(name+".pem"), certificate, 0o600)
}

// RenewCA renews the CA's certificate if it is due, and returns the current CA.
func RenewCA(l layout.Layout, now time.Time) (*pki.CA, error) {
	k := &Set{layout: l}
	if err := k.loadCA(); err != nil {
		return nil, err
	}
	ca, err := k.CA.Renewed(now)
	if err != nil || ca == k.CA {
		return ca, err
	}
	cert, _, err := ca.PEM()
	if err != nil {
		return nil, err
	}
	return ca, fsutil.WriteFile(l.KeyFile("ca.pem"), cert, 0o600)
}
