// Package issuer derives the CAs and token keys that protect the built-in git server, the postgres module and the
// ingress's metrics.
//
// All are derived from one key that every controller and backup already has, so an upgrade or a restore has nothing
// to create or distribute. Each service has its own CA: a client that trusts one cannot be deceived by another.
package issuer

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"math/big"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
)

// Issuer derives credentials from a key. It is safe for concurrent use.
type Issuer struct {
	key               []byte
	gitCA, databaseCA func() (authority, error)
}

type authority struct {
	*pki.CA
	certificate string // PEM
}

// New returns the issuer for a mesh's secret key.
func New(key []byte) *Issuer {
	i := &Issuer{key: key}
	i.gitCA = sync.OnceValues(func() (authority, error) { return i.deriveCA("git") })
	i.databaseCA = sync.OnceValues(func() (authority, error) { return i.deriveCA("postgresql") })
	return i
}

// DatabaseCA returns the PEM certificate that verifies the postgres module's servers.
func (i *Issuer) DatabaseCA() (string, error) {
	ca, err := i.databaseCA()
	return ca.certificate, err
}

// DatabaseSecret returns the PEM certificate chain and key for the PostgreSQL server at a node's addresses.
func (i *Issuer) DatabaseSecret(addresses ...string) ([]byte, error) {
	ca, err := i.databaseCA()
	if err != nil {
		return nil, err
	}
	return ca.issue("postgresql", addresses)
}

// MetricsToken returns the token for the metrics of a node's ingress.
func (i *Issuer) MetricsToken(node string) string {
	return hex.EncodeToString(i.derive("metrics token " + node))
}

func (i *Issuer) derive(purpose string) []byte { return sign(i.key, "mesh-issuer/1 "+purpose) }

func sign(key []byte, message string) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(message))
	return mac.Sum(nil)
}

// deriveCA returns the same bytes in every release. The certificate is part of applications' container definitions,
// so a change would restart them. It uses ECDSA because PostgreSQL's channel binding fails with Ed25519.
func (i *Issuer) deriveCA(service string) (authority, error) {
	scalar := i.derive(service + " CA")
	scalar[0] &= 0x7f // below the order of the curve
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar)
	if err != nil {
		return authority{}, fmt.Errorf("derive the %s CA: %w", service, err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "mesh " + service}, SubjectKeyId: i.derive(service + " key ID")[:20],
		NotBefore: time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC), NotAfter: time.Date(2120, 1, 1, 0, 0, 0, 0, time.UTC),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key) // no randomness: RFC 6979
	if err != nil {
		return authority{}, fmt.Errorf("create the certificate of the %s CA: %w", service, err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return authority{}, err
	}
	certificate := encodePEM("CERTIFICATE", der)
	ca, err := pki.LoadCA(certificate, encodePEM("PRIVATE KEY", keyDER))
	return authority{CA: ca, certificate: string(certificate)}, err
}

// issue returns a certificate chain followed by its key. The certificate also covers localhost, which is the name
// that node-postgres verifies when it connects to an IP address.
func (a authority) issue(name string, addresses []string) ([]byte, error) {
	chain, key, err := a.IssueUntilCAExpiry(name, append(slices.Clip(addresses), "127.0.0.1", "localhost"))
	return slices.Concat(chain, key), err
}

func encodePEM(kind string, data []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: data})
}
