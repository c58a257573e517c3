package builds

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

func trustAPIMethods() []extension.Method {
	hostOf := func(text string) string {
		prefix, _ := registry.ParseTrustPrefix(text) // the method reports the error
		host, _, _ := strings.Cut(prefix, "/")
		return host
	}
	return []extension.Method{
		extension.Handle(api.RegistryTrust, registryPermissionOptions(func(in api.RegistryTrustIn) string { return hostOf(in.Prefix) }), addSigner),
		extension.Handle(api.RegistryUntrust, registryPermissionOptions(func(in api.RegistryUntrustIn) string { return hostOf(in.Prefix) }), removeSigner),
		extension.Handle(api.RegistrySigners, extension.Options{}, func(ctx context.Context, c *extension.MethodContext, _ api.None) (api.RegistrySignersOut, error) {
			signers, err := listSigners(ctx, c.Tx)
			return api.RegistrySignersOut{Signers: signers}, err
		}),
	}
}

// parseSignerKey returns a PEM public key in DER format.
func parseSignerKey(text string) ([]byte, error) {
	block, rest := pem.Decode([]byte(text))
	if block == nil || block.Type != "PUBLIC KEY" || len(bytes.TrimSpace(rest)) > 0 {
		return nil, invalidInputError("expected one public key in PEM format, such as cosign.pub")
	}
	key, _ := x509.ParsePKIXPublicKey(block.Bytes)
	switch key := key.(type) {
	case *ecdsa.PublicKey, ed25519.PublicKey:
		return block.Bytes, nil
	case *rsa.PublicKey:
		if key.N.BitLen() >= 2048 {
			return block.Bytes, nil
		}
	}
	return nil, invalidInputError("the key must be ECDSA, Ed25519, or RSA with at least 2048 bits")
}

func addSigner(ctx context.Context, c *extension.MethodContext, in api.RegistryTrustIn) (out api.RegistryTrustOut, _ error) {
	prefix, err := registry.ParseTrustPrefix(in.Prefix)
	if err != nil {
		return out, invalidInputError("%v", err)
	}
	key, err := parseSignerKey(in.Key)
	if err != nil {
		return out, err
	}
	_, err = c.Tx.Exec(ctx, `INSERT INTO mesh.image_signers (prefix, fingerprint, public_key) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`,
		prefix, schema.Digest(key), string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: key})))
	if err != nil {
		return out, fmt.Errorf("store a key for %s: %w", prefix, err)
	}
	return describeRule(ctx, c.Tx, prefix)
}

func removeSigner(ctx context.Context, c *extension.MethodContext, in api.RegistryUntrustIn) (out api.RegistryTrustOut, _ error) {
	prefix, err := registry.ParseTrustPrefix(in.Prefix)
	if err != nil {
		return out, invalidInputError("%v", err)
	}
	var keys []string
	err = c.Tx.QueryRow(ctx, `SELECT ARRAY(SELECT fingerprint FROM mesh.image_signers WHERE prefix = $1 ORDER BY 1 FOR UPDATE)`, prefix).Scan(&keys)
	switch {
	case err != nil:
		return out, fmt.Errorf("read the keys for %s: %w", prefix, err)
	case len(keys) == 0:
		return out, &api.Error{Code: api.CodeNotFound, Message: "there is no trust rule for " + prefix, Remedy: "mesh registry signers"}
	case in.Fingerprint == "":
	case !slices.Contains(keys, in.Fingerprint):
		return out, &api.Error{Code: api.CodeNotFound, Message: prefix + " has no key with that fingerprint", Remedy: "mesh registry signers"}
	case len(keys) == 1:
		return out, &api.Error{
			Code: api.CodeBlocked, Message: "that is the last key for " + prefix + ", and without it unsigned images could pass",
			Remedy: "add the next key first, or remove the rule: mesh registry untrust " + prefix,
		}
	}
	if _, err := c.Tx.Exec(ctx, `DELETE FROM mesh.image_signers WHERE prefix = $1 AND $2 IN ('', fingerprint)`, prefix, in.Fingerprint); err != nil {
		return out, fmt.Errorf("remove the keys for %s: %w", prefix, err)
	}
	return describeRule(ctx, c.Tx, prefix)
}

func describeRule(ctx context.Context, q inventory.Queryer, prefix string) (out api.RegistryTrustOut, _ error) {
	rules, err := readTrustRules(ctx, q)
	if err != nil {
		return out, err
	}
	var mirrors map[string]string
	if err := q.QueryRow(ctx, `SELECT jsonb_object_agg(host, mirror) FROM mesh.registry_mirrors`).Scan(&mirrors); err != nil {
		return out, fmt.Errorf("list the registries' mirrors: %w", err)
	}
	out.Prefix, out.Keys = prefix, len(rules[prefix])
	manifests, err := inventory.Manifests(ctx, q)
	if err != nil {
		return api.RegistryTrustOut{}, err
	}
	for module, manifest := range manifests {
		for reference := range recipe.BaseImages(&manifest.Document) {
			if rules.PrefixFor(reference, mirrors) == prefix {
				out.Modules = append(out.Modules, module)
				break
			}
		}
	}
	slices.Sort(out.Modules)
	return out, nil
}

func listSigners(ctx context.Context, q inventory.Queryer) ([]api.ImageSigner, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[api.ImageSigner], "list the image signers",
		`SELECT prefix, fingerprint, public_key FROM mesh.image_signers ORDER BY prefix, fingerprint`)
}

func readTrustRules(ctx context.Context, q inventory.Queryer) (registry.TrustRules, error) {
	signers, err := listSigners(ctx, q)
	if err != nil {
		return nil, err
	}
	rules := registry.TrustRules{}
	for _, signer := range signers {
		rules[signer.Prefix] = append(rules[signer.Prefix], signer.Key)
	}
	return rules, nil
}
