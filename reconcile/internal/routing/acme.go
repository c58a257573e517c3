package routing

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// obtainCertificate places one order with the CA, and returns the certificate and its PEM private key.
func obtainCertificate(ctx context.Context, c *extension.Context, a account, name string) (certificate, []byte, error) {
	if !a.usesDNS(name) {
		ctx, cancel := context.WithTimeout(ctx, orderTimeout)
		defer cancel()
		return placeOrder(ctx, c, *a.settings, name, map[string]acmez.Solver{acme.ChallengeTypeHTTP01: statelessSolver{}})
	}
	ctx, cancel := context.WithTimeout(ctx, dnsOrderTimeout)
	defer cancel()
	solver, err := newDNSSolver(ctx, c, *a.dns)
	if err != nil {
		return certificate{}, nil, err
	}
	cert, privateKey, err := placeOrder(ctx, c, *a.settings, name, map[string]acmez.Solver{acme.ChallengeTypeDNS01: solver})
	if err := solver.CleanUpError(); err != nil {
		c.Log.Warn("failed to remove the record of an ACME challenge", "error", err)
	}
	return cert, privateKey, err
}

func placeOrder(ctx context.Context, c *extension.Context, settings api.ACME, name string, solvers map[string]acmez.Solver) (certificate, []byte, error) {
	client := newACMEClient(settings, solvers)
	defer client.HTTPClient.CloseIdleConnections()
	registered, err := register(ctx, c, client.Client, settings)
	if err != nil {
		return certificate{}, nil, fmt.Errorf("log in to %s: %w", settings.Directory, err)
	}
	key, der, err := generateKey()
	if err != nil {
		return certificate{}, nil, err
	}
	chains, err := client.ObtainCertificateForSANs(ctx, registered, key, []string{name})
	if err != nil {
		return certificate{}, nil, err
	}
	if len(chains) == 0 {
		return certificate{}, nil, errors.New("the CA returned no certificate")
	}
	privateKey := pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der})
	if _, err := tls.X509KeyPair(chains[0].ChainPEM, privateKey); err != nil {
		return certificate{}, nil, fmt.Errorf("the CA returned an unusable certificate: %w", err)
	}
	cert, err := newCertificate(certificateKey{api.CertificateFromACME, name}, chains[0].ChainPEM)
	if err == nil && !c.Clock.Now().Before(cert.renewAt) { // storing it would start an endless series of orders
		err = fmt.Errorf("the new certificate already expires at %s; check the database server's clock", formatTime(cert.expires))
	}
	return cert, privateKey, err
}

func newACMEClient(settings api.ACME, solvers map[string]acmez.Solver) acmez.Client {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if settings.CA != "" {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM([]byte(settings.CA))
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config}
	return acmez.Client{
		Client: &acme.Client{
			Directory: settings.Directory, UserAgent: "mesh-controller", HTTPClient: &http.Client{Transport: transport, Timeout: 30 * time.Second},
		},
		ChallengeSolvers: solvers,
	}
}

// statelessSolver has nothing to prepare: every ingress computes the response from the token and the account's thumbprint.
type statelessSolver struct{}

func (statelessSolver) Present(context.Context, acme.Challenge) error { return nil }
func (statelessSolver) CleanUp(context.Context, acme.Challenge) error { return nil }

// register returns the mesh's account at the CA, and creates it if the CA does not know its key.
func register(ctx context.Context, c *extension.Context, client *acme.Client, settings api.ACME) (acme.Account, error) {
	der, err := c.Secrets.Resolve(ctx, accountKeySecret)
	if err != nil {
		return acme.Account{}, err
	}
	wanted := acme.Account{TermsOfServiceAgreed: true}
	if wanted.PrivateKey, err = x509.ParseECPrivateKey(der); err != nil {
		return wanted, err
	}
	existing, err := client.GetAccount(ctx, wanted)
	if problem, _ := errors.AsType[acme.Problem](err); problem.Type != acme.ProblemTypeAccountDoesNotExist {
		return existing, err
	}
	if settings.Email != "" {
		wanted.Contact = []string{"mailto:" + settings.Email}
	}
	if err := bindExternalAccount(ctx, c, client, &wanted); err != nil {
		return wanted, err
	}
	return client.NewAccount(ctx, wanted)
}

func bindExternalAccount(ctx context.Context, c *extension.Context, client *acme.Client, account *acme.Account) error {
	encoded, err := c.Secrets.Resolve(ctx, bindingSecret(client.Directory))
	if missing, ok := errors.AsType[*api.Error](err); ok && missing.Code == api.CodeNotFound {
		return nil
	}
	if err != nil {
		return err
	}
	var binding acme.EAB
	if err := json.Unmarshal(encoded, &binding); err != nil {
		return err
	}
	return account.SetExternalAccountBinding(ctx, client, binding)
}

func generateKey() (key *ecdsa.PrivateKey, der []byte, err error) {
	if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return nil, nil, err
	}
	der, err = x509.MarshalECPrivateKey(key)
	return key, der, err
}
