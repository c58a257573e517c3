package main

import (
	"errors"
	"fmt"
	"net/url"
	"os"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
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
