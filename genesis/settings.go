package genesis

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/catalogue/source/gitserve"
	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/environment"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/hint"
)

// initialSettings returns a module's settings for a new mesh: this machine's proxies and mirrors, plus
// [installSteps.machineSpecificModuleSettings]. Do not use it for a restore, where it would overwrite the
// operator's changes.
func (in *installSteps) initialSettings(ctx context.Context, module string) map[string]string {
	settings := map[string]string{
		"http-proxy": environment.Proxy(),
		"no-proxy":   environment.NoProxy(),
		"ca-bundle":  environment.CABundle(),
	}
	if module == "controller" {
		settings["retention"] = "automatic"
	}
	if module == controlplane.BuilderModule {
		settings["network"] = "on"
		maps.Copy(settings, environment.PackageMirrors(ctx))
		for language, image := range in.toolchains {
			settings["toolchain-"+language] = image
		}
	}
	for _, name := range []string{"http-proxy", "npm-registry", "python-index"} {
		settings[name] = in.omitURLWithCredentials(module, name, settings[name])
	}
	maps.DeleteFunc(settings, func(_, value string) bool { return value == "" })
	maps.Copy(settings, in.machineSpecificModuleSettings()[module])
	return settings
}

// machineSpecificModuleSettings returns the settings that depend on this machine's addresses and paths. The
// result is keyed by control-plane module, then by setting name.
func (in *installSteps) machineSpecificModuleSettings() map[string]map[string]string {
	return map[string]map[string]string{
		"controller": {"mesh": in.Mesh, "port": strconv.Itoa(in.Ports.Controller), "broker-address": in.Servers.BrokerAddress()},
		"catalogue":  {"serve-port": strconv.Itoa(in.Ports.Git), "metrics-port": strconv.Itoa(in.Ports.Metrics)},
		controlplane.BuilderModule: {
			"engine-socket": strings.TrimPrefix(in.Engine, "unix://"), "toolchain-go": in.toolchains["go"], "go-proxy": in.goProxyForBuilds(in.builderGoProxy),
			"metrics-port": strconv.Itoa(in.Ports.Builder),
		},
	}
}

// urlCredentials matches the "user:password@" part of a URL. The URL may be one of a list, as in GOPROXY. A
// bare "user@" matches too, because the user name is often a token.
var urlCredentials = regexp.MustCompile(`(^|://|[,|])[^/]*@`)

// omitURLWithCredentials keeps credentials out of module settings, which plans and exports display. If url
// contains credentials, it returns "" and tells the operator how to set the value manually. Otherwise it
// returns url.
func (in *installSteps) omitURLWithCredentials(module, setting, url string) string {
	if !urlCredentials.MatchString(url) {
		return url
	}
	fmt.Fprintf(in.Out, "      warning: this machine's %[1]s URL contains credentials and is not copied to the %[2]s.\n"+
		"      Plans and mesh export show settings. To set it anyway:\n"+
		"        mesh assign %[2]s --node %[3]s --set %[1]s=URL && %[4]s\n", setting, module, in.Node, hint.Apply(module))
	return ""
}

// goProxyForBuilds returns the GOPROXY value for builds, or "" for Go's default. If the installer shipped Go
// modules, the catalogue acts as a Go module proxy for them, and its URL is listed before externalProxy.
func (in *installSteps) goProxyForBuilds(externalProxy string) string {
	if !files.Exists(in.Layout().NodePath(layout.Repositories + "/" + gitserve.GoProxy)) {
		return externalProxy
	}
	return in.GoProxyURL() + "," + cmp.Or(externalProxy, environment.DefaultGoProxy)
}
