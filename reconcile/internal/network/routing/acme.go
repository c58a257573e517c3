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

	"github.com/jackc/pgx/v5"
	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// obtainCertificate places one order with the CA, and returns the certificate and its PEM private key. replaces may be nil.
func obtainCertificate(ctx context.Context, c *extension.Context, a account, name string, replaces *x509.Certificate) (certificate, []byte, error) {
	if !a.usesDNS(name) {
		ctx, cancel := context.WithTimeout(ctx, orderTimeout)
		defer cancel()
		return placeOrder(ctx, c, a, name, replaces, map[string]acmez.Solver{acme.ChallengeTypeHTTP01: statelessSolver{}})
	}
	ctx, cancel := context.WithTimeout(ctx, dnsOrderTimeout)
	defer cancel()
	solver, err := newDNSSolver(ctx, c, *a.dns)
	if err != nil {
		return certificate{}, nil, err
	}
	cert, privateKey, err := placeOrder(ctx, c, a, name, replaces, map[string]acmez.Solver{acme.ChallengeTypeDNS01: solver})
	if err := solver.CleanUpError(); err != nil {
		c.Log.Warn("failed to remove the record of an ACME challenge", "error", err)
	}
	return cert, privateKey, err
}

func placeOrder(
	ctx context.Context, c *extension.Context, a account, name string, replaces *x509.Certificate, solvers map[string]acmez.Solver,
) (certificate, []byte, error) {
	client := newACMEClient(*a.settings, solvers)
	defer client.HTTPClient.CloseIdleConnections()
	key, der, err := generateKey()
	if err != nil {
		return certificate{}, nil, err
	}
	request, err := acmez.NewCSR(key, []string{name})
	if err != nil {
		return certificate{}, nil, err
	}
	chains, err := submitOrder(ctx, c, client, a, acmez.OrderParameters{
		Identifiers: []acme.Identifier{{Type: "dns", Value: name}}, CSR: acmez.StaticCSR(request), Replaces: replaces,
	})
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
			Directory: settings.Directory, UserAgent: "mesh-controller", HTTPClient: &http.Client{Transport: transport, Timeout: requestTimeout},
		},
		ChallengeSolvers: solvers,
	}
}

// statelessSolver has nothing to prepare: every ingress computes the response from the token and the account's thumbprint.
type statelessSolver struct{}

func (statelessSolver) Present(context.Context, acme.Challenge) error { return nil }
func (statelessSolver) CleanUp(context.Context, acme.Challenge) error { return nil }

// submitOrder obtains the chains for an order that lacks only its account. It registers unless the CA knows the stored one.
func submitOrder(ctx context.Context, c *extension.Context, client acmez.Client, a account, order acmez.OrderParameters) ([]acme.Certificate, error) {
	der, err := c.Secrets.Resolve(ctx, accountKeySecret)
	if err != nil {
		return nil, err
	}
	key, err := x509.ParseECPrivateKey(der)
	if err != nil {
		return nil, err
	}
	order.Account = acme.Account{Status: acme.StatusValid, Location: a.url, PrivateKey: key}
	usable, err := rollOverAccount(ctx, c, client.Client, order.Account)
	if err != nil {
		return nil, err
	}
	if usable && a.url != "" {
		if chains, err := client.ObtainCertificate(ctx, order); problemType(err) != acme.ProblemTypeAccountDoesNotExist {
			return chains, err
		}
		order.Replaces = nil // it belongs to the lost account
	}
	if order.Account, err = register(ctx, c, client.Client, *a.settings, key); err != nil {
		return nil, fmt.Errorf("log in to %s: %w", client.Directory, err)
	}
	err = c.Transact(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `UPDATE mesh.acme_account SET urls = urls || $1`, map[string]string{client.Directory: order.Account.Location})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("store the ACME account's URL: %w", err)
	}
	return client.ObtainCertificate(ctx, order)
}

func problemType(err error) string {
	problem, _ := errors.AsType[acme.Problem](err)
	return problem.Type
}

// register returns the key's account at the CA, and creates it if the CA does not know the key. Some CAs respond to a
// lookup with externalAccountRequired if it lacks the binding, or even the contact.
func register(ctx context.Context, c *extension.Context, client *acme.Client, settings api.ACME, key *ecdsa.PrivateKey) (acme.Account, error) {
	wanted := acme.Account{TermsOfServiceAgreed: true, PrivateKey: key}
	if settings.Email != "" {
		wanted.Contact = []string{"mailto:" + settings.Email}
	}
	existing, err := client.GetAccount(ctx, wanted)
	if problem := problemType(err); problem != acme.ProblemTypeAccountDoesNotExist && problem != acme.ProblemTypeExternalAccountRequired {
		return existing, err
	}
	if err := bindExternalAccount(ctx, c, client, &wanted); err != nil {
		return wanted, err
	}
	created, err := client.NewAccount(ctx, wanted)
	if problemType(err) == acme.ProblemTypeExternalAccountRequired {
		err = fmt.Errorf("%w; give mesh cert acme both an email address and the CA's external account binding", err)
	}
	return created, err
}

func bindExternalAccount(ctx context.Context, c *extension.Context, client *acme.Client, account *acme.Account) error {
	encoded, err := c.Secrets.Resolve(ctx, bindingSecret(client.Directory))
	if api.HasCode(err, api.CodeNotFound) {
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
