package routing

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// maxPEMSize limits a supplied chain and key together.
const maxPEMSize = 64 << 10

func supplyCertificate(ctx context.Context, c *extension.MethodContext, in api.CertificatePutIn) (api.Certificate, error) {
	cert, err := parseSupplied(in, c.Clock.Now())
	if err != nil {
		return api.Certificate{}, &api.Error{
			Code: api.CodeInvalidInput, Message: fmt.Sprintf("certificate %q: %v", in.Name, err),
			Remedy: "supply a current PEM chain, with the server's certificate first, and its unencrypted PEM key",
		}
	}
	if err := storeCertificate(ctx, c.Context, c.Tx, cert, []byte(in.Key)); err != nil {
		return api.Certificate{}, err
	}
	return cert.describe(), enqueueSync(ctx, c.Context, c.Tx)
}

func parseSupplied(in api.CertificatePutIn, now time.Time) (certificate, error) {
	if schema.CheckHostName(in.Name) != nil {
		return certificate{}, errors.New("the name must consist of lower-case letters, digits, dashes and dots")
	}
	if len(in.Chain)+len(in.Key) > maxPEMSize {
		return certificate{}, fmt.Errorf("the chain and key exceed %d KiB", maxPEMSize>>10)
	}
	pair, err := tls.X509KeyPair([]byte(in.Chain), []byte(in.Key))
	switch {
	case err != nil:
		return certificate{}, err
	case len(pair.Leaf.DNSNames) == 0:
		return certificate{}, errors.New("it has no DNS name among its subject alternative names")
	case now.Before(pair.Leaf.NotBefore), now.After(pair.Leaf.NotAfter):
		return certificate{}, fmt.Errorf("it is valid only from %s to %s", formatTime(pair.Leaf.NotBefore), formatTime(pair.Leaf.NotAfter))
	}
	// The chain is stored unencrypted, and the operator's file may also contain the key.
	var chain []byte
	for _, der := range pair.Certificate {
		chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return newCertificate(certificateKey{api.CertificateFromOperator, in.Name}, chain)
}

func removeCertificate(ctx context.Context, c *extension.MethodContext, in api.CertificateRef) (api.None, error) {
	found, err := deleteCertificate(ctx, c.Context, c.Tx, certificateKey{api.CertificateFromOperator, in.Name})
	if err != nil {
		return api.None{}, err
	}
	if !found {
		return api.None{}, &api.Error{Code: api.CodeNotFound, Message: "there is no supplied certificate " + in.Name, Remedy: "mesh cert ls"}
	}
	return api.None{}, enqueueSync(ctx, c.Context, c.Tx)
}
