package secrets

import (
	"context"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/pki/issuer"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/optionalproviders"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// issueFunc creates a secret's value for a node. address is the node's, followed by a space and its public one if it has one.
type issueFunc func(i *issuer.Issuer, node, address string) ([]byte, error)

// issuerOf returns the function that creates a secret of one of Mesh's own modules, or nil for a random secret. The
// modules declare these as ordinary generated secrets, because an older controller must be able to deploy them.
func issuerOf(module, name string) issueFunc {
	switch {
	case module == "catalogue" && name == issuer.GitSecretName:
		return func(i *issuer.Issuer, _, address string) ([]byte, error) {
			return i.GitServerSecret(strings.Fields(address)...)
		}
	case (module == "postgres" || module == dbcluster.Module) && name == issuer.DatabaseSecretName:
		return func(i *issuer.Issuer, _, address string) ([]byte, error) {
			return i.DatabaseSecret(strings.Fields(address)...)
		}
	case module == dbcluster.Module && name == "member":
		return func(i *issuer.Issuer, _, address string) ([]byte, error) {
			return i.ClusterMemberSecret(strings.Fields(address)...)
		}
	case module == dbcluster.Proxy && name == "access":
		return func(i *issuer.Issuer, _, _ string) ([]byte, error) { return i.ClusterProxySecret() }
	case module == schema.IngressModule && name == issuer.MetricsSecretName:
		return func(i *issuer.Issuer, node, _ string) ([]byte, error) { return []byte(i.MetricsToken(node)), nil }
	}
	return nil
}

// issuedVariant marks a stored secret as issued for an address, which its certificate names.
func issuedVariant(address string) string { return "issued for " + address }

// ensureIssuedSecret issues a secret unless the stored one was given, or matches the node's key and address.
func (n *nodeSecrets) ensureIssuedSecret(ctx context.Context, module, name string, issue issueFunc) error {
	row, _, err := readAndLockSecret(ctx, n.tx, n.recipient.node, module, name)
	if err != nil {
		return err
	}
	generation, err := readGeneration(ctx, n.tx, name)
	if err != nil {
		return err
	}
	variant := issuedVariant(n.recipient.address)
	if module == schema.IngressModule { // a token names no address, and a public one must not restart the ingress
		variant = issuedVariant(strings.Split(n.recipient.address, " ")[0])
	}
	if generation > 0 {
		variant += ", generation " + strconv.Itoa(generation)
	}
	upToDate := row.variant == variant && row.sealed.Recipient == n.recipient.fingerprint
	if row.origin == OriginGiven || upToDate {
		return nil
	}
	value, err := issue(n.issuer.Rotated(generation), n.recipient.node, n.recipient.address)
	if err != nil {
		return err
	}
	row.origin, row.variant = OriginGenerated, variant
	return n.storeSecretVersion(ctx, n.tx, n.recipient, row, value)
}

// setConnectionURL sets the credential's URL, and its CA if the provider uses TLS. The URL has sslmode=require,
// because that is the strictest mode that every common driver accepts.
func (s *Secrets) setConnectionURL(ctx context.Context, q inventory.Queryer, credential *schema.Credential, binding compose.Binding) (err error) {
	if binding.Module == optionalproviders.Redis {
		numbered, err := inventory.HasNumberedRedisURL(ctx, q, binding.Access.Owner)
		if err != nil {
			return err
		}
		if !numbered {
			credential.URL = credential.Field(binding.Provision, "bare-url")
		}
	}
	query := ""
	if binding.TLS {
		query = "?sslmode=require"
		credential.CA, err = s.databaseCA(ctx, q)
	}
	credential.URL = credential.ConnectionURL(binding.Provision) + query
	return err
}
