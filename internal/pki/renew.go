package pki

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/clock"
)

// Certificate renewal reuses the key, so the fingerprint that a client has pinned stays valid however long
// the client was offline.

// RenewalDue reports whether at most a third of the certificate's lifetime remains.
func RenewalDue(cert *x509.Certificate, now time.Time) bool {
	return isNearExpiry(cert, now, 3)
}

// ExpiresSoon reports whether at most a quarter of the certificate's lifetime remains, which means that renewal
// is overdue.
func ExpiresSoon(cert *x509.Certificate, now time.Time) bool {
	return isNearExpiry(cert, now, 4)
}

func isNearExpiry(cert *x509.Certificate, now time.Time, denominator time.Duration) bool {
	return cert.NotAfter.Sub(now) <= cert.NotAfter.Sub(cert.NotBefore)/denominator
}

// Renew reissues cert with the same key and lifetime, valid from now. It also renews the CA certificate if
// that is due. The returned chain holds the new certificate, then the CA certificate.
func (ca *CA) Renew(cert *x509.Certificate, now time.Time) (chainPEM []byte, err error) {
	if ca, err = ca.Renewed(now); err != nil {
		return nil, err
	}
	renewed, err := ca.reissueCertificate(cert, ca.Cert, now)
	if err != nil {
		return nil, err
	}
	return append(encodeCertificate(renewed.Raw), encodeCertificate(ca.Cert.Raw)...), nil
}

// Renewed returns ca, or a copy with a renewed certificate if renewal is due.
func (ca *CA) Renewed(now time.Time) (*CA, error) {
	if !RenewalDue(ca.Cert, now) {
		return ca, nil
	}
	cert, err := ca.reissueCertificate(ca.Cert, ca.Cert, now)
	return &CA{Cert: cert, key: ca.key}, err
}

func (ca *CA) reissueCertificate(cert, issuer *x509.Certificate, now time.Time) (*x509.Certificate, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, fmt.Errorf("generate certificate serial number: %w", err)
	}
	template := *cert
	template.SerialNumber = serial
	template.NotBefore = now.Add(-backdate)
	template.NotAfter = template.NotBefore.Add(cert.NotAfter.Sub(cert.NotBefore))
	template.ExtraExtensions, template.SignatureAlgorithm, template.AuthorityKeyId = nil, x509.UnknownSignatureAlgorithm, nil
	der, err := x509.CreateCertificate(rand.Reader, &template, issuer, cert.PublicKey, ca.key)
	if err != nil {
		return nil, fmt.Errorf("renew certificate with common name %s: %w", cert.Subject.CommonName, err)
	}
	return x509.ParseCertificate(der)
}

// ServerCertificate holds a server's certificate chain. It renews the chain automatically if
// [NewServerCertificate] was given the CA's private key.
type ServerCertificate struct {
	ca  *CA // nil if the CA's key was not provided
	key any

	mu      sync.Mutex
	current *tls.Certificate
}

// NewServerCertificate parses a PEM certificate chain and PEM private keys: the server's key, optionally
// followed by the CA's key.
func NewServerCertificate(chain, keys []byte) (*ServerCertificate, error) {
	pair, err := tls.X509KeyPair(chain, keys)
	if err != nil {
		return nil, fmt.Errorf("load server certificate: %w", err)
	}
	c := &ServerCertificate{current: &pair, key: pair.PrivateKey}
	_, rest := pem.Decode(keys)
	if block, _ := pem.Decode(rest); block == nil {
		return c, nil
	}
	authority := pair.Certificate[len(pair.Certificate)-1]
	if c.ca, err = LoadCA(encodeCertificate(authority), rest); err != nil {
		return nil, fmt.Errorf("load the CA key for renewing the server certificate: %w", err)
	}
	return c, nil
}

// At returns the certificate to serve at the given time, renewing it if it is due.
func (c *ServerCertificate) At(now time.Time) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ca == nil || !RenewalDue(c.current.Leaf, now) {
		return c.current, nil
	}
	chain, err := c.ca.Renew(c.current.Leaf, now)
	if err != nil {
		return nil, err
	}
	renewed := tls.Certificate{PrivateKey: c.key}
	for block, rest := pem.Decode(chain); block != nil; block, rest = pem.Decode(rest) {
		renewed.Certificate = append(renewed.Certificate, block.Bytes)
	}
	if renewed.Leaf, err = x509.ParseCertificate(renewed.Certificate[0]); err != nil {
		return nil, err
	}
	c.current = &renewed
	return c.current, nil
}

// Get implements [tls.Config.GetCertificate].
func (c *ServerCertificate) Get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return c.At(clock.Now())
}

// AppendCAKey returns the server's key followed by the CA's key, for [NewServerCertificate].
func (ca *CA) AppendCAKey(serverKeyPEM []byte) ([]byte, error) {
	_, key, err := ca.PEM()
	return slices.Concat(serverKeyPEM, key), err
}
