package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
)

// systemCA has the value of schema.SystemCA.
const systemCA = "system"

// Trust identifies the servers of one service. A server is accepted if it matches a fingerprint, or if its certificate is
// valid for its host and was issued by a trusted CA. Both can be set while a service moves to other servers.
type Trust struct {
	fingerprints []string
	roots        *x509.CertPool // nil trusts no CA
}

// NewTrust accepts the fingerprints that [ClientConfig] does. ca is empty, PEM certificates, or "system" for the
// machine's public CAs.
func NewTrust(fingerprints []string, ca string) (Trust, error) {
	roots, err := Roots(ca)
	return Trust{fingerprints, roots}, err
}

// Roots parses the ca argument of [NewTrust]. It returns nil for "".
func Roots(ca string) (*x509.CertPool, error) {
	switch ca {
	case "":
		return nil, nil
	case systemCA:
		return x509.SystemCertPool()
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(ca)) {
		return nil, errors.New(`ca must contain PEM certificates, or be "system" for the public CAs`)
	}
	return roots, nil
}

// ClientConfig returns a TLS configuration for the server at host, which is a name or an IP address.
func (t Trust) ClientConfig(host string) *tls.Config {
	config := ClientConfig()
	config.ServerName = host
	config.VerifyConnection = func(state tls.ConnectionState) error {
		state.ServerName = host // crypto/tls leaves it empty for an IP address
		err := verifyServerCertFingerprint(state, t.fingerprints)
		if err == nil || t.roots == nil || host == "" || len(state.PeerCertificates) == 0 {
			return err
		}
		options := x509.VerifyOptions{Roots: t.roots, DNSName: host, Intermediates: x509.NewCertPool()}
		for _, cert := range state.PeerCertificates[1:] {
			options.Intermediates.AddCert(cert)
		}
		if _, err := state.PeerCertificates[0].Verify(options); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		return nil
	}
	return config
}
