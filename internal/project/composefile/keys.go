package composefile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// handledKeys lists the keys that the converter supports in each section of a Compose file. Any other key
// causes a warning. A section is identified by a dotted path such as "services.*.build", in which "*" matches
// a user-chosen name and list indexes are omitted.
var handledKeys = map[string]string{
	"": "name services jobs volumes networks secrets configs",
	"services.*": `build cap_add cap_drop command configs container_name cpu_period cpu_quota cpus depends_on deploy
		devices dns entrypoint env_file environment extra_hosts group_add healthcheck hostname image init label_file
		labels links mem_limit network_mode networks pids_limit platform ports privileged profiles provider read_only
		restart scale secrets security_opt shm_size stdin_open stop_grace_period stop_signal sysctls tmpfs tty ulimits
		user volumes volumes_from working_dir`,
	"services.*.build":                   "args context dockerfile dockerfile_inline network platforms secrets target",
	"services.*.build.secrets":           "source target",
	"services.*.configs":                 "source target uid gid mode",
	"services.*.depends_on.*":            "condition required restart",
	"services.*.deploy":                  "replicas resources restart_policy",
	"services.*.deploy.resources":        "limits",
	"services.*.deploy.resources.limits": "cpus memory pids",
	"services.*.deploy.restart_policy":   "condition",
	"services.*.devices":                 "source target permissions",
	"services.*.env_file":                "path required format",
	"services.*.healthcheck":             "test disable interval retries start_period timeout",
	"services.*.networks.*":              "aliases",
	"services.*.ports":                   "target published host_ip protocol mode",
	"services.*.secrets":                 "source target uid gid mode",
	"services.*.volumes":                 "type source target read_only bind volume tmpfs",
	"services.*.volumes.bind":            "create_host_path",
	"services.*.volumes.tmpfs":           "size mode",
	"services.*.volumes.volume":          "subpath",
	"volumes.*":                          "name external driver driver_opts",
	"networks.*":                         "name external driver internal",
	"secrets.*":                          "name external file environment",
	"configs.*":                          "name external file environment content",
}

// unsupportedKeyHints maps an unsupported Compose key to its warning text: the effect of dropping the key, or an
// alternative.
var unsupportedKeyHints = map[string]string{
	"additional_contexts": "move the files into the build context, or name the image in the Dockerfile",
	"cache_from":          "the builder keeps its own cache",
	"cache_to":            "the builder keeps its own cache",
	"develop":             "it only affects `docker compose watch`",
	"expose":              "containers on one network reach all of each other's ports without it",
	"gpus":                `list the device files under "devices"`,
	"ipam":                "the engine chooses the subnet",
	"ipv4_address":        "the engine chooses the address; refer to the service by name",
	"ipv6_address":        "the engine chooses the address; refer to the service by name",
	"logging":             "the node keeps rotated logs, which `mesh logs` reads",
	"no_cache":            "use `mesh build --no-cache`",
	"nocopy":              "a new volume starts with the image's content",
	"post_start":          "the hook does not run",
	"pre_start":           `the hook does not run; add it as a "run-once" container`,
	"pre_stop":            "the hook does not run",
	"pull_policy":         "images are pinned by digest when the module is built",
	"runtime":             "the container runs on the engine's default runtime",
	"ssh":                 "use a build secret",
}

// warnOfUnsupportedKeys recursively warns of the keys in value that handledKeys does not list. keyPath is the
// location of value, such as services.web, and pattern is the matching handledKeys entry, such as services.*.
func (p *project) warnOfUnsupportedKeys(value any, pattern, keyPath string) {
	if list, isList := value.([]any); isList {
		for i, item := range list {
			p.warnOfUnsupportedKeys(item, pattern, fmt.Sprintf("%s[%d]", keyPath, i))
		}
	}
	mapping, _ := value.(map[string]any)
	handled := strings.Fields(handledKeys[pattern])
	for key, child := range sortedByKey(mapping) {
		at := strings.TrimPrefix(keyPath+"."+key, ".")
		switch {
		case handledKeys[pattern+".*"] != "":
			p.warnOfUnsupportedKeys(child, pattern+".*", at)
		case len(handled) == 0, strings.HasPrefix(key, "x-"):
		case slices.Contains(handled, key):
			p.warnOfUnsupportedKeys(child, strings.TrimPrefix(pattern+"."+key, "."), at)
		case isEssential(key, child):
			p.reportDroppedKey(at, "not imported: %s", cmp.Or(unsupportedKeyHints[key], "modules have no equivalent"))
		default:
			p.addWarning(at, "not imported: %s", cmp.Or(unsupportedKeyHints[key], "modules have no equivalent"))
		}
	}
}

// isVersion1 reports whether a document has the first Compose format, with its services at the top level.
func isVersion1(document *yaml.Node) bool {
	if document.Kind != yaml.MappingNode || mappingValue(document, "services") != nil {
		return false
	}
	for i := 1; i < len(document.Content); i += 2 {
		name, service := document.Content[i-1].Value, document.Content[i]
		known := strings.HasPrefix(name, "x-") || name == "models" || slices.Contains(strings.Fields(handledKeys[""]), name)
		if !known && cmp.Or(mappingValue(service, "image"), mappingValue(service, "build")) != nil {
			return true
		}
	}
	return false
}
