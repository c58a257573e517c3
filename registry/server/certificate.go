package server

import (
	"bytes"
	"crypto/tls"
	"log/slog"
	"sync"

	"github.com/mesh-control/mesh/internal/pki"
)

// certReloader serves the most recent valid TLS certificate.
type certReloader struct {
	renew func() (certificate, key []byte, err error)
	log   *slog.Logger

	mu      sync.Mutex
	pemData []byte // PEM certificate and key as last loaded, to detect changes
	current *pki.ServerCertificate
}

func newCertReloader(config Config) (*certReloader, error) {
	c := &certReloader{renew: config.Renew, log: config.Log}
	return c, c.loadKeyPair(config.Certificate, config.Key)
}

func (c *certReloader) loadKeyPair(certificate, key []byte) error {
	pemData := append(bytes.Clone(certificate), key...)
	if c.current != nil && bytes.Equal(pemData, c.pemData) {
		return nil
	}
	current, err := pki.NewServerCertificate(certificate, key)
	if err == nil {
		c.pemData, c.current = pemData, current
	}
	return err
}

// getCertificate reloads the certificate from disk for each TLS handshake. If loading fails, it serves the
// last good certificate. Brief failures are expected during renewal, when only one of the certificate and key
// files has been replaced.
func (c *certReloader) getCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.renew != nil {
		certificate, key, err := c.renew()
		if err == nil {
			err = c.loadKeyPair(certificate, key)
		}
		if err != nil {
			c.log.Warn("failed to reload certificate; using the previous one", "error", err)
		}
	}
	return c.current.Get(hello)
}
