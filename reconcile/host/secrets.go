package host

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/schema"
)

// A file resource holds a secret or credential if its ID contains one of these strings, as in
// "<module>/secret.<name>".
const (
	secretInfix     = "/secret."
	credentialInfix = "/credential."
)

func isSecretFile(r schema.Resource) bool {
	return r.Sealed != nil || strings.Contains(r.ID, credentialInfix)
}

// unseal decrypts one of a resource's secrets and registers it for log redaction. It rejects a secret that
// was sealed for a different mesh, node or module.
func (rr *resourceResolver) unseal(resource string, sealed schema.Sealed) ([]byte, error) {
	info, valid := pki.ParseSealInfo(sealed.Info)
	forThisNode := valid && info.Node == rr.cfg.Node && (rr.cfg.Mesh == "" || info.Mesh == rr.cfg.Mesh)
	if !forThisNode {
		return nil, fmt.Errorf("%w: it was sealed for another node or mesh", pki.ErrOpen)
	}
	if info.Module != schema.ModuleOf(resource) {
		return nil, fmt.Errorf("%w: it was sealed for module %q", pki.ErrOpen, info.Module)
	}
	value, err := rr.identity.openDeclared(sealed)
	if err == nil && !isPublicConfig(info.Secret, value) {
		rr.secrets.addSecret(resource, value)
	}
	return value, err
}

// fileContent returns the contents of a file resource.
func (rr *resourceResolver) fileContent(r schema.Resource) ([]byte, error) {
	switch {
	case r.Sealed != nil:
		return rr.unseal(r.ID, *r.Sealed)
	case r.Content == nil:
		return nil, errors.New("file resource has neither \"content\" nor \"sealed\" (encrypted content)")
	}
	return []byte(*r.Content), nil
}

// unsealContainerSecrets decrypts the secrets that a container's "env" and "files" fields refer to.
func (rr *resourceResolver) unsealContainerSecrets(r schema.Resource) (map[string][]byte, error) {
	values := make(map[string][]byte, len(r.Secrets))
	for key, sealed := range r.Secrets {
		value, err := rr.unseal(r.ID, sealed)
		if err != nil {
			return nil, fmt.Errorf("decrypt container secret %s: %w", key, err)
		}
		values[key] = value
	}
	return values, nil
}

// expandSecrets resolves the secret references in an env value or a file's content.
func (w DesiredResource) expandSecrets(template string) (string, error) {
	if len(w.Secrets) == 0 {
		return template, nil
	}
	return schema.Expand(template, func(r schema.Reference) (string, error) {
		value, ok := w.unsealed[r.SecretKey()]
		if !ok {
			return "", fmt.Errorf("expand secret reference %s: the declaration has no value for it", r)
		}
		if r.Kind == schema.RefSecret {
			return string(value), nil
		}
		var credential schema.Credential
		if json.Unmarshal(value, &credential) != nil {
			return "", fmt.Errorf("expand secret reference %s: the decrypted value is not valid credential JSON", r)
		}
		return credential.Field(r.Name, r.Field), nil
	})
}

// expandCommands returns the resource with the secrets in its command, entrypoint and health check. The result must not be
// stored or reported.
func (w DesiredResource) expandCommands() (r schema.Resource, err error) {
	if r = w.Resource; !r.ExpandCommand {
		return r, nil
	}
	if r.Health != nil {
		r.Health = new(*r.Health)
	}
	for _, command := range r.Commands() {
		*command = slices.Clone(*command)
		for i, word := range *command {
			if (*command)[i], err = w.expandSecrets(word); err != nil {
				return w.Resource, fmt.Errorf("expand secrets in a command: %w", err)
			}
		}
	}
	return r, nil
}

// withConnectionURL adds the "url" field, which older controllers omit, to a credential file's content. It
// leaves the content unchanged if adding the field would restart a container or service.
func withConnectionURL(file schema.Resource, content []byte, all []schema.Resource) []byte {
	_, provision, found := strings.Cut(file.ID, credentialInfix)
	var credential schema.Credential
	if !found || file.Sealed == nil || json.Unmarshal(content, &credential) != nil || credential.URL != "" || credential.Host == "" {
		return content
	}
	if slices.ContainsFunc(all, func(r schema.Resource) bool {
		return r.Type != schema.TypeJob && (containsResourceID(r.RestartOn, r.ID, file.ID) || slices.Contains(r.EnvFiles, file.Path))
	}) {
		return content
	}
	credential.URL = credential.ConnectionURL(provision)
	if completed, err := schema.Canonical(credential); err == nil {
		return completed
	}
	return content
}

// loadSecretsIntoRedactor unseals every stored secret at startup, which registers it for redaction. Logs are
// thus redacted even before the first update.
func (rr *resourceResolver) loadSecretsIntoRedactor() {
	current, previous, _ := rr.node.lastTwoDeclarations()
	resources := append(rr.releases.allResources(), previous.Resources...)
	if current != nil {
		resources = append(resources, current.Resources...)
	}
	for _, r := range resources {
		_, _ = rr.fileContent(r) // errors are reported later, when the resource is applied
		_, _ = rr.unsealContainerSecrets(r)
	}
	for id, values := range rr.loadReplacedSecrets() {
		for _, sealed := range values {
			_, _ = rr.unseal(id, sealed)
		}
	}
}
