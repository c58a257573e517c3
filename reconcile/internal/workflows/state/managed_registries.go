package state

import (
	"bytes"
	"context"
	"encoding/pem"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/schema"
)

var trustRules = managedList[schema.MeshTrust]{
	kind: "trust", readAction: api.RegistrySigners.Action, name: schema.MeshTrust.ID,
	field: func(d *document) *[]schema.MeshTrust { return &d.Trust },
	read: func(ctx context.Context, v *view) ([]storedEntry[schema.MeshTrust], error) {
		return unversioned(builds.TrustRules(ctx, v.Tx))
	},
	compared: func(e schema.MeshTrust) map[string]string {
		return map[string]string{"keys": strings.Join(keyFingerprints(e), " ")}
	},
	put: putTrustRule,
	remove: func(ctx context.Context, w *writer, e schema.MeshTrust) error {
		return call(ctx, w, api.RegistryUntrust, api.RegistryUntrustIn{Prefix: e.Prefix})
	},
}

func keyFingerprints(rule schema.MeshTrust) (fingerprints []string) {
	for _, key := range rule.Keys {
		fingerprint := "invalid" // the put reports why
		if block, rest := pem.Decode([]byte(key)); block != nil && len(bytes.TrimSpace(rest)) == 0 {
			fingerprint = schema.Digest(block.Bytes)
		}
		fingerprints = append(fingerprints, fingerprint)
	}
	return sortedSet(fingerprints)
}

func putTrustRule(ctx context.Context, w *writer, e schema.MeshTrust, previous *schema.MeshTrust) error {
	if previous != nil {
		if err := call(ctx, w, api.RegistryUntrust, api.RegistryUntrustIn{Prefix: e.Prefix}); err != nil {
			return err
		}
	}
	for _, key := range e.Keys {
		if err := call(ctx, w, api.RegistryTrust, api.RegistryTrustIn{Prefix: e.Prefix, Key: key}); err != nil {
			return err
		}
	}
	return nil
}

var mirrors = managedList[schema.MeshMirror]{
	kind: "mirror", readAction: api.RegistryHosts.Action, name: schema.MeshMirror.ID,
	field: func(d *document) *[]schema.MeshMirror { return &d.Mirrors },
	read: func(ctx context.Context, v *view) ([]storedEntry[schema.MeshMirror], error) {
		return unversioned(builds.Mirrors(ctx, v.Tx))
	},
	compared: fieldsExcept[schema.MeshMirror]("host"),
	put: func(ctx context.Context, w *writer, e schema.MeshMirror, _ *schema.MeshMirror) error {
		return call(ctx, w, api.RegistryMirror, api.RegistryMirrorIn(e))
	},
	remove: func(ctx context.Context, w *writer, e schema.MeshMirror) error {
		return call(ctx, w, api.RegistryMirror, api.RegistryMirrorIn{Host: e.Host})
	},
}
