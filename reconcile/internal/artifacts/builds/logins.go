package builds

import (
	"context"
	"fmt"
	"strings"
	"unicode"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

func (b *Builds) registryLoginAPIMethods() []extension.Method {
	return []extension.Method{
		extension.Handle(api.RegistryLogin, registryPermissionOptions(func(in api.RegistryLoginIn) string { return in.Host }), b.storeRegistryLogin),
		extension.Handle(api.RegistryLogout, registryPermissionOptions(func(in api.RegistryHostRef) string { return in.Host }), b.removeRegistryLogin),
		extension.Handle(api.RegistryMirror, registryPermissionOptions(func(in api.RegistryMirrorIn) string { return in.Host }), setRegistryMirror),
		extension.Handle(api.RegistryHosts, extension.Options{}, func(ctx context.Context, c *extension.MethodContext, _ api.None) (api.RegistryHostsOut, error) {
			hosts, err := listExternalRegistries(ctx, c.Tx)
			return api.RegistryHostsOut{Hosts: hosts}, err
		}),
	}
}

// registryPermissionOptions returns API method options that require permission on an external registry. The
// host callback extracts the registry's hostname from the request. An invalid hostname is replaced by "",
// because it may be a URL with a password and would be written to the audit log.
func registryPermissionOptions[In any](host func(In) string) extension.Options {
	return extension.Options{Resources: extension.On("registry", func(in In) string {
		parsed, _ := registry.ParseHost(host(in))
		return parsed
	})}
}

func invalidInputError(format string, args ...any) error {
	return &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf(format, args...)}
}

func parseExternalRegistryHostname(text string) (string, error) {
	host, err := registry.ParseHost(text)
	if err != nil {
		return "", invalidInputError("%v", err)
	}
	if host == schema.RegistryName || host == registry.LocalHost {
		return "", invalidInputError("%s is the mesh's own registry; specify an external registry", host)
	}
	return host, nil
}

func registryPasswordSecretRef(host string) extension.Secret {
	return extension.Secret{Name: "builds/login/" + host}
}

func (b *Builds) storeRegistryLogin(ctx context.Context, c *extension.MethodContext, in api.RegistryLoginIn) (api.RegistryHostRef, error) {
	host, err := parseExternalRegistryHostname(in.Host)
	out := api.RegistryHostRef{Host: host}
	switch {
	case err != nil:
		return out, err
	case in.User == "" || len(in.User) > 255 || strings.Contains(in.User, ":") || strings.ContainsFunc(in.User, unicode.IsControl):
		return out, invalidInputError("the user name must have 1 to 255 bytes and no colon or control character")
	case in.Password == "" || len(in.Password) > maxSecretBytes:
		return out, invalidInputError("the password must be between 1 byte and %d KiB long", maxSecretBytes>>10)
	}
	_, err = c.Tx.Exec(ctx, `INSERT INTO mesh.registry_logins (host, username) VALUES ($1, $2) ON CONFLICT (host) DO UPDATE SET username = $2`, host, in.User)
	if err != nil {
		return out, fmt.Errorf("store the login for registry %s: %w", host, err)
	}
	return out, b.config.Secrets.Put(ctx, c.Tx, registryPasswordSecretRef(host), []byte(in.Password))
}

func (b *Builds) removeRegistryLogin(ctx context.Context, c *extension.MethodContext, in api.RegistryHostRef) (api.RegistryHostRef, error) {
	host, err := parseExternalRegistryHostname(in.Host)
	out := api.RegistryHostRef{Host: host}
	if err != nil {
		return out, err
	}
	deleted, err := c.Tx.Exec(ctx, `DELETE FROM mesh.registry_logins WHERE host = $1`, host)
	if err != nil {
		return out, fmt.Errorf("remove the login for registry %s: %w", host, err)
	}
	if deleted.RowsAffected() == 0 {
		return out, &api.Error{Code: api.CodeNotFound, Message: "there is no login for " + host, Remedy: "mesh registry hosts"}
	}
	return out, b.config.Secrets.Delete(ctx, c.Tx, registryPasswordSecretRef(host))
}

func setRegistryMirror(ctx context.Context, c *extension.MethodContext, in api.RegistryMirrorIn) (api.RegistryHostRef, error) {
	host, err := parseExternalRegistryHostname(in.Host)
	out := api.RegistryHostRef{Host: host}
	if err != nil {
		return out, err
	}
	if in.Mirror == "" {
		deleted, err := c.Tx.Exec(ctx, `DELETE FROM mesh.registry_mirrors WHERE host = $1`, host)
		if err == nil && deleted.RowsAffected() == 0 {
			err = &api.Error{Code: api.CodeNotFound, Message: "there is no mirror for " + host, Remedy: "mesh registry hosts"}
		}
		return out, err
	}
	mirrorHost, prefix, hasPrefix := strings.Cut(in.Mirror, "/")
	if _, err := parseExternalRegistryHostname(mirrorHost); err != nil || (hasPrefix && !registry.IsRepository(prefix)) {
		return out, invalidInputError("a mirror must have the form HOST[:PORT][/PREFIX], such as harbor.example.org/hub, without a scheme")
	}
	_, err = c.Tx.Exec(ctx, `INSERT INTO mesh.registry_mirrors (host, mirror) VALUES ($1, $2) ON CONFLICT (host) DO UPDATE SET mirror = $2`, host, in.Mirror)
	return out, err
}

func listExternalRegistries(ctx context.Context, q inventory.Queryer) ([]api.RegistryHost, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[api.RegistryHost], "list registry logins and mirrors", `
SELECT host, coalesce(username, ''), coalesce(mirror, '') FROM mesh.registry_logins FULL JOIN mesh.registry_mirrors USING (host) ORDER BY host`)
}

// loadRegistryLoginsAndMirrors returns all mirrors and logins, with their passwords.
func (b *Builds) loadRegistryLoginsAndMirrors(ctx context.Context, q inventory.Queryer) (schema.BuildAccess, error) {
	access := schema.BuildAccess{Registries: map[string]schema.RegistryLogin{}, Mirrors: map[string]string{}}
	hosts, err := listExternalRegistries(ctx, q)
	if err != nil {
		return access, err
	}
	for _, h := range hosts {
		if h.Mirror != "" {
			access.Mirrors[h.Host] = h.Mirror
		}
		if h.User == "" {
			continue
		}
		password, err := b.config.Secrets.Resolve(ctx, registryPasswordSecretRef(h.Host))
		if err != nil {
			return access, err
		}
		access.Registries[h.Host] = schema.RegistryLogin{User: h.User, Password: string(password)}
	}
	return access, nil
}
