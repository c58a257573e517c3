package compose

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Generated secret files have the IDs "<module>/secret.<name>", "<module>/credential.<provision>" and
// "<module>/grant.<provision>.<consumer>.<node>". IDs in module.json cannot contain a dot, so they never
// collide with these.
const (
	secretPrefix     = "/secret."
	credentialPrefix = "/credential."
	grantPrefix      = "/grant."
)

// secretMode makes a secret file readable only by its owner, which is root by default.
const secretMode = "0400"

// collectSecrets gathers a module's secrets, credentials and grants. For each one that has a path, files
// holds a resource that writes it to the node. byKey holds the encrypted values, keyed by
// [schema.Reference.SecretKey].
func (c *composer) collectSecrets(placed Placed, document schema.Manifest) (files []schema.Resource, byKey map[string]schema.Sealed, blocked []api.Blocked) {
	name := placed.Assignment.Module
	byKey = map[string]schema.Sealed{}
	add := func(reference schema.Reference, file schema.Resource, problem *api.Blocked) {
		if problem != nil {
			blocked = append(blocked, *problem)
			return
		}
		if file.Sealed != nil {
			byKey[reference.SecretKey()] = *file.Sealed
		}
		if file.Path != "" {
			files = append(files, file)
		}
	}
	for _, secret := range slices.Sorted(maps.Keys(document.OwnSecrets)) {
		file, problem := c.composeModuleSecretFile(name, secret, document.OwnSecrets[secret])
		add(schema.Reference{Kind: schema.RefSecret, Name: secret}, file, problem)
	}
	for _, provision := range CredentialsUsed(document) {
		binding, bound := placed.Bindings[provision]
		if !bound || placed.AwaitsDatabase() {
			continue // no provider: either the requirement is optional, or the module has already been marked as blocked
		}
		file, problem := c.credentialFileResource(name, binding, document.Secrets[provision])
		add(schema.Reference{Kind: schema.RefProvision, Name: provision, Field: "url"}, file, problem)
	}
	return append(files, c.consumerCredentialFiles(name, document)...), byKey, blocked
}

// hasCredential reports whether consumers get a sealed credential, and not only an address.
func (b Binding) hasCredential() bool { return b.Grants != "" || b.Token }

// canUnseal reports whether all sealed values of a resource are sealed to the node's current key.
func (n Node) canUnseal(resource schema.Resource) bool {
	for _, sealed := range resource.Secrets {
		if sealed.Recipient != n.Fingerprint {
			return false
		}
	}
	return resource.Sealed == nil || resource.Sealed.Recipient == n.Fingerprint
}

// SetSecretCommand returns the `mesh` command with which an operator supplies the named secret. node is
// empty for a shared secret.
func SetSecretCommand(module, name, node string) string {
	switch {
	case node == "":
		return "mesh secret give " + module + " " + name
	case module == "builder" && (name == "broker" || name == "key"):
		return "mesh builder issue --node " + node
	case module == "registry" && (name == "certificate" || name == "certificate-key" || name == "token-key"):
		return "mesh registry issue --node " + node
	}
	return fmt.Sprintf("mesh secret give %s %s --node %s", module, name, node)
}

func (c *composer) composeModuleSecretFile(module, name string, declared schema.OwnSecret) (schema.Resource, *api.Blocked) {
	remedy := SetSecretCommand(module, name, c.node.Name)
	if declared.Shared {
		remedy = SetSecretCommand(module, name, "")
	}
	secret, ok := c.secrets[[2]string{module, name}]
	if ok && declared.Given && !secret.Given {
		ok = false // never use a generated value for a secret that an operator must supply
	}
	switch {
	case !ok && declared.Given:
		return schema.Resource{}, &api.Blocked{
			Module: module, Reason: SecretNotGiven, Remedy: remedy,
			Message: fmt.Sprintf("secret %q is required but has not been set", name),
		}
	case !ok:
		return schema.Resource{}, &api.Blocked{
			Module: module, Reason: SecretNotMade,
			Message: fmt.Sprintf("secret %q has not been generated yet", name),
			Remedy:  "the controller generates it automatically; if this persists, run mesh doctor",
		}
	case secret.Sealed.Recipient != c.node.Fingerprint:
		if !secret.Given {
			remedy = "the controller regenerates it automatically; if this persists, run mesh doctor"
		}
		return schema.Resource{}, &api.Blocked{
			Module: module, Reason: SecretNotUsable, Remedy: remedy,
			Message: fmt.Sprintf("secret %q is sealed to a key that node %s no longer has", name, c.node.Name),
		}
	}
	file := newSealedFileResource(module+secretPrefix+name, declared.Path, secret.Sealed)
	file.Owner, file.Mode = declared.Owner, cmp.Or(declared.Mode, secretMode)
	return file, nil
}

func (c *composer) credentialFileResource(module string, binding Binding, filePath string) (schema.Resource, *api.Blocked) {
	id := module + credentialPrefix + binding.Provision
	if !binding.hasCredential() {
		data, err := schema.Canonical(schema.Credential{Host: binding.Host, Port: binding.Port})
		if err != nil {
			return schema.Resource{}, &api.Blocked{Module: module, Reason: SecretNotMade, Message: err.Error()}
		}
		content := string(data)
		return schema.Resource{ID: id, Type: schema.TypeFile, Path: filePath, Mode: secretMode, Content: &content}, nil
	}
	credential, ok := c.credentials[[2]string{module, binding.Provision}]
	if !ok || credential.Provider != binding.Module || credential.ProviderNode != binding.Node {
		return schema.Resource{}, &api.Blocked{
			Module: module, Reason: SecretNotMade,
			Message: fmt.Sprintf("the %s credential for connecting to %s has not been generated yet", binding.Provision, binding.providerName()),
			Remedy:  "the controller generates it automatically; if this persists, run mesh doctor",
		}
	}
	if credential.Sealed.Recipient != c.node.Fingerprint {
		return schema.Resource{}, &api.Blocked{
			Module: module, Reason: SecretNotUsable,
			Message: fmt.Sprintf("the credential for %s is sealed to a key that node %s no longer has", binding.Provision, c.node.Name),
			Remedy:  "the controller regenerates it automatically; if this persists, run mesh doctor",
		}
	}
	return newSealedFileResource(id, filePath, credential.Sealed), nil
}

// consumerCredentialFiles returns the sealed files that give a provider module the credentials of its
// consumers. There is one file per login, in the provider's "grants" directory.
func (c *composer) consumerCredentialFiles(module string, document schema.Manifest) []schema.Resource {
	directories := map[string]string{}
	for _, provision := range document.Provides {
		directories[provision.Name] = provision.Grants
	}
	var files []schema.Resource
	for _, grant := range c.input.Grants {
		directory := directories[grant.Provision]
		if grant.Provider != module || directory == "" || grant.Sealed.Recipient != c.node.Fingerprint {
			continue
		}
		if (grant.Serial > 0 || grant.Replaced) && !schema.AcceptsSharedGrants(document.Resources, directory) {
			continue
		}
		id := schema.GrantID{Provider: module, Provision: grant.Provision, Consumer: grant.Consumer, Node: grant.ConsumerNode, Serial: grant.Serial}
		files = append(files, newSealedFileResource(id.String(), path.Join(directory, id.FileName()), grant.Sealed))
	}
	return files
}

func newSealedFileResource(id, filePath string, sealed schema.Sealed) schema.Resource {
	return schema.Resource{ID: id, Type: schema.TypeFile, Path: filePath, Mode: secretMode, Sealed: &sealed}
}
