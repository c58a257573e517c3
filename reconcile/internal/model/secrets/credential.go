package secrets

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/revocation"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/optionalproviders"
	"github.com/mesh-control/mesh/schema"
)

// credentialRow is a module's stored credential for one provision. Its variant field identifies the inputs
// that the credential was generated from, such as the provider's address. When those inputs change, the
// credential is regenerated.
type credentialRow struct {
	provider, providerNode, variant string
	credential                      schema.Sealed
	grant                           *schema.Sealed
	version                         int
	database                        string
}

func readCredential(ctx context.Context, tx pgx.Tx, consumer, node, provision string) (credentialRow, error) {
	var r credentialRow
	err := tx.QueryRow(ctx, `
SELECT provider, provider_node, variant, landing, request, version, coalesce((SELECT database FROM mesh.logins l
  WHERE (l.consumer, l.node, l.provision, l.request) = ($1, $2, $3, c.request)), '')
FROM mesh.credentials c WHERE consumer = $1 AND node = $2 AND provision = $3 FOR UPDATE`, consumer, node, provision).
		Scan(&r.provider, &r.providerNode, &r.variant, &r.credential, &r.grant, &r.version, &r.database)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return r, fmt.Errorf("read module %s's credential for provision %s on node %s: %w", consumer, provision, node, err)
	}
	return r, nil
}

// ensureCredential gives the consumer module a credential for its provider, such as a database. It keeps the
// stored credential if that is up to date. The provider receives a copy of the credential, called a grant.
// The result lists the nodes whose grants changed.
func (s *Secrets) ensureCredential(ctx context.Context, tx pgx.Tx, recipient recipientNode, consumer string, binding compose.Binding) ([]string, error) {
	before, err := readCredential(ctx, tx, consumer, recipient.node, binding.Provision)
	if err != nil {
		return nil, err
	}
	if binding.Token {
		return s.ensureRegistryCredential(ctx, tx, recipient, consumer, binding, before)
	}
	provider, err := s.lockProvider(ctx, tx, binding.Node)
	if err != nil {
		return nil, err
	}
	variant := binding.Host + ":" + strconv.Itoa(binding.Port) + binding.Grants
	if binding.TLS {
		variant += " with TLS"
	}
	if binding.Extensions != "" {
		variant += " with extensions " + binding.Extensions
	}
	if binding.ExtraDatabases != "" {
		variant += " with databases " + binding.ExtraDatabases
	}
	if binding.KeyspaceEvents != "" {
		variant += " with keyspace events " + binding.KeyspaceEvents
	}
	same := before.provider == binding.Module && before.providerNode == binding.Node && before.variant == variant &&
		before.database == binding.Access.Database
	if same && before.credential.Recipient == recipient.fingerprint && provider.sealedTo(before.grant) {
		return nil, nil
	}
	last, err := lastLoginVersion(ctx, tx, consumer, recipient.node, binding.Provision)
	if err != nil {
		return nil, err
	}
	if binding.Access.Create, err = currentCreatePolicy(ctx, tx, binding); err != nil {
		return nil, err
	}
	after := credentialRow{provider: binding.Module, providerNode: binding.Node, variant: variant, version: max(before.version, last) + 1}
	if err := s.sealNewLogin(ctx, tx, &after, recipient, provider, consumer, binding); err != nil {
		return nil, err
	}
	if err := upsertCredential(ctx, tx, consumer, recipient.node, binding.Provision, after); err != nil {
		return nil, err
	}
	changed := []string{binding.Node}
	if before.providerNode != "" && before.providerNode != binding.Node {
		changed = append(changed, before.providerNode)
	}
	return changed, recordLogin(ctx, tx, consumer, recipient.node, binding.Provision, binding.Access)
}

// currentCreatePolicy returns whether a new login may create its database. The binding can come from a reading of the mesh that
// precedes the choice of an empty database. The provider would refuse such a login, and no later composition would replace it.
func currentCreatePolicy(ctx context.Context, tx pgx.Tx, b compose.Binding) (string, error) {
	if b.Access.Create != schema.CreateNever {
		return b.Access.Create, nil
	}
	awaitsCreation, err := store.Value[bool](ctx, tx, "check whether database "+b.Access.Database+" exists", `
SELECT EXISTS (SELECT FROM mesh.databases WHERE (module, provision, provider, node, name) = ($1, $2, $3, $4, $5) AND chosen AND NOT created)`,
		b.Access.Owner, b.Provision, b.Module, b.Node, b.Access.Database)
	if err != nil {
		return "", err
	}
	if awaitsCreation {
		return schema.CreateAlways, nil
	}
	return schema.CreateNever, nil
}

// sealNewLogin generates a password, and sets the row's credential and grant. Each version of a shared login
// has its own user name, so that it can be valid beside its predecessor.
func (s *Secrets) sealNewLogin(
	ctx context.Context, tx pgx.Tx, row *credentialRow, recipient, provider recipientNode, consumer string, binding compose.Binding,
) (err error) {
	grant := schema.Grant{
		Schema: schema.Version, Consumer: consumer, Node: recipient.node, Provision: binding.Provision,
		User: compose.AccountName(consumer, recipient.node, 0), Password: generateSecret(), Database: binding.Access.Database,
	}
	if binding.Access.Create != "" {
		grant.User = compose.AccountName(consumer, recipient.node, row.version)
		grant.Owner, grant.Create = binding.Access.Owner, binding.Access.Create
	}
	grant.Wishes = grantWishes(binding)
	credential := schema.Credential{Host: binding.Host, Port: binding.Port, User: grant.User, Password: grant.Password, Database: grant.Database}
	if binding.Module == optionalproviders.Redis {
		credential.Database = "0" // clients expect a number, and the login selects the server
	}
	if err := s.setConnectionURL(ctx, tx, &credential, binding); err != nil {
		return err
	}
	if row.credential, err = s.sealAsJSON(recipient, consumer, "credential."+binding.Provision, row.version, credential); err != nil {
		return err
	}
	sealed, err := s.sealAsJSON(provider, binding.Module, "grant."+binding.Provision+"."+consumer+"."+recipient.node, row.version, grant)
	if err != nil {
		return err
	}
	row.grant = &sealed
	return nil
}

func grantWishes(b compose.Binding) map[string]string {
	wishes := map[string]string{"extensions": b.Extensions, schema.WishDatabases: b.ExtraDatabases, schema.WishKeyspaceEvents: b.KeyspaceEvents}
	if b.ICU { // it affects only new databases, so it is not in the variant
		wishes[schema.WishCollation] = "icu"
	}
	maps.DeleteFunc(wishes, func(_, value string) bool { return value == "" })
	return wishes
}

// ensureRegistryCredential gives the consumer module a token for the active registry, unless its stored token
// is up to date. Unlike other providers, the registry needs no copy of the credential: it only verifies the
// token's signature.
func (s *Secrets) ensureRegistryCredential(
	ctx context.Context, tx pgx.Tx, recipient recipientNode, consumer string, binding compose.Binding, before credentialRow,
) ([]string, error) {
	registry, err := inventory.RegistryInUse(ctx, tx)
	if err != nil {
		return nil, err
	}
	if registry == nil || binding.Provision != schema.ConfigArtifactStore {
		return nil, fmt.Errorf("create credential for module %s: provision %s has no active provider", consumer, binding.Provision)
	}
	vantage, err := inventory.VantageOf(ctx, tx, recipient.node)
	if err != nil {
		return nil, err
	}
	credential := registry.Credential()
	credential.Addresses = vantage.RegistryAddresses(credential.URL, credential.Addresses)
	encoded, err := schema.Canonical(credential)
	if err != nil {
		return nil, fmt.Errorf("encode registry credential for module %s: %w", consumer, err)
	}
	variant := schema.Digest(append(encoded, s.config.TokenKey...))
	holder := revocation.Holder(consumer, recipient.node)
	revoked, err := inventory.TokenRevocations(ctx, tx, holder)
	if err != nil {
		return nil, err
	}
	if revoked[holder] > 0 { // a module that returns to a node may still have its stored credential
		variant += ", revocation " + strconv.Itoa(revoked[holder])
	}
	same := before.provider == binding.Module && before.providerNode == binding.Node
	if same && before.variant == variant && before.credential.Recipient == recipient.fingerprint {
		return nil, nil
	}
	if credential.Password, err = s.issueRegistryToken(ctx, tx, consumer, recipient.node, slices.Contains(s.config.Pushes, consumer)); err != nil {
		return nil, err
	}
	after := credentialRow{provider: binding.Module, providerNode: binding.Node, variant: variant, version: before.version + 1}
	if after.credential, err = s.sealAsJSON(recipient, consumer, "credential."+binding.Provision, after.version, credential); err != nil {
		return nil, err
	}
	var changed []string
	if before.grant != nil { // the previous provider still has the old credential, so its node needs a new declaration
		changed = append(changed, before.providerNode)
	}
	return changed, upsertCredential(ctx, tx, consumer, recipient.node, binding.Provision, after)
}

func (s *Secrets) sealAsJSON(recipient recipientNode, module, name string, version int, document any) (schema.Sealed, error) {
	plaintext, err := schema.Canonical(document)
	if err != nil {
		return schema.Sealed{}, fmt.Errorf("encode secret %s for module %s: %w", name, module, err)
	}
	return s.sealValue(recipient, module, name, version, plaintext)
}

func upsertCredential(ctx context.Context, tx pgx.Tx, consumer, node, provision string, r credentialRow) error {
	return store.Exec(ctx, tx, "store module "+consumer+"'s credential for required service "+provision+" on node "+node, `
INSERT INTO mesh.credentials (consumer, node, provision, provider, provider_node, variant, landing, request, version)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)
ON CONFLICT (consumer, node, provision) DO UPDATE SET provider = excluded.provider,
  provider_node = excluded.provider_node, variant = excluded.variant, landing = excluded.landing,
  request = excluded.request, version = excluded.version, made_at = excluded.made_at`,
		consumer, node, provision, r.provider, r.providerNode, r.variant, r.credential, r.grant, r.version)
}
