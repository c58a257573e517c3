package main

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/internal/build/buildkitd/relay"
)

// buildNetworkSettings returns the network settings for build steps.
func (o *options) buildNetworkSettings() (builder.Network, error) {
	network := builder.Network{Proxy: o.httpProxy, NoProxy: o.noProxy, CABundle: o.caBundle, GoPrivate: o.goPrivate, Mirrors: map[string]string{}}
	for _, language := range compile.Languages() {
		network.Mirrors[language] = o.packageRegistryURL(language)
	}
	switch o.network {
	case "on", "true":
		network.Enabled = true
	case "off", "false", "":
	default:
		return network, &usageError{fmt.Errorf("invalid --network value %q: use on or off", o.network)}
	}
	return network, nil
}

// sourcePolicy returns the rules for submodules and Git LFS objects, which are those that mesh-buildkit applies to
// build steps. The caller must call setProxyEnvironment first.
func (o *options) sourcePolicy() (relay.Policy, error) {
	return relay.Settings{
		Allow: o.networkAllow, Deny: o.networkDeny, GoProxy: o.goProxy, Mirrors: slices.Collect(maps.Values(o.registries)),
		NodesFile:   filepath.Join(o.work, builder.NodesFile),
		Credentials: slices.DeleteFunc([]string{o.brokerCredential, o.storeCredential}, func(file string) bool { return file == "" }),
	}.Policy()
}

// setProxyEnvironment exports --http-proxy and --no-proxy as environment variables, so that this process and the
// toolchains that it starts use the proxy.
func (o *options) setProxyEnvironment() error {
	if o.httpProxy == "" {
		return nil
	}
	if proxy, err := url.Parse(o.httpProxy); err != nil || proxy.Host == "" {
		return &usageError{errors.New("--http-proxy must be a URL such as http://proxy.example:3128")}
	}
	return errors.Join(os.Setenv("HTTP_PROXY", o.httpProxy), os.Setenv("HTTPS_PROXY", o.httpProxy), os.Setenv("NO_PROXY", o.noProxy))
}
