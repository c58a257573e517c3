package isolation

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// An operator grants a Compose module its access to the node piece by piece, so that consent to mount /etc/hostname does
// not cover the engine's socket in a later commit. A use that has no finer name needs its permission as a grant.
var plainGrants = []string{Privileged, HostNetwork, sysctlsGrant, HostPaths, Devices, Services}

const sysctlsGrant = "sysctls"

// CheckGrant returns an error unless name has the form of a grant.
func CheckGrant(name string) error {
	kind, value, _ := strings.Cut(name, ":")
	isPath := slices.Contains([]string{"path", "read", "device"}, kind) && path.IsAbs(value)
	isName := slices.Contains([]string{"capability", "security-option", "network"}, kind) && value != ""
	if isNamed := (isPath || isName) && !strings.ContainsRune(name, 0); isNamed || slices.Contains(plainGrants, name) {
		return nil
	}
	return fmt.Errorf("unknown grant %.200q: use path:/PATH, read:/PATH, device:/PATH, capability:NAME, security-option:OPTION, network:NAME, %s",
		name, strings.Join(plainGrants, ", "))
}

// Grants returns the sorted grants that a Compose module needs: whatever gives root on the node, except host ports, and
// the networks that other modules can be on.
func Grants(m schema.Manifest) (grants []string) {
	own, resources := ownPaths("/var/lib/mesh/"+m.Module), m.Resources
	m.Resources = nil
	for _, r := range resources {
		if own.hasResource(r) {
			continue
		}
		grants = append(grants, namedGrants(m.Module, r)...)
		for _, mount := range r.Mounts {
			switch {
			case mount.Source == "", own.hasMount(mount):
			case mount.ReadOnly && mount.Source == "/etc/localtime": // shows only the time zone
			case mount.ReadOnly:
				grants = append(grants, "read:"+mount.Source)
			default:
				grants = append(grants, "path:"+mount.Source)
			}
		}
		r.Mounts, r.Devices, r.Capabilities, r.SecurityOptions, r.Sysctls, r.Secrets, r.ExpandCommand = nil, nil, nil, nil, nil, nil, false
		m.Resources = append(m.Resources, r)
	}
	uses := ManifestUses(m)
	for _, r := range m.Resources {
		uses = append(uses, ExpandedUses(r)...)
	}
	for _, use := range uses {
		if GivesRoot(use.Permission) && use.Permission != HostPorts {
			grants = append(grants, use.Permission)
		}
	}
	slices.Sort(grants)
	return slices.Compact(grants)
}

func namedGrants(module string, r schema.Resource) (grants []string) {
	for _, device := range r.Devices {
		source, _, _ := strings.Cut(device, ":")
		grants = append(grants, "device:"+path.Join("/", source))
	}
	for _, capability := range r.Capabilities {
		grants = append(grants, "capability:"+strings.TrimPrefix(capability, "CAP_"))
	}
	for _, option := range r.SecurityOptions {
		if len(valueUses(schema.Resource{SecurityOptions: []string{option}})) > 0 {
			grants = append(grants, "security-option:"+option)
		}
	}
	if len(r.Sysctls) > 0 {
		grants = append(grants, sysctlsGrant)
	}
	if r.RunsImage() && len(r.Networks) == 0 {
		r.Networks = []string{"bridge"}
	}
	for _, network := range r.Networks {
		owner, _, _ := strings.Cut(strings.TrimSuffix(network, schema.InternalNetworkSuffix), ".")
		isOwn := owner == module && network != "bridge" && strings.Count(network, ".") <= 1 // an environment's have two dots
		if !isOwn && network != "host" && network != "none" {
			grants = append(grants, "network:"+network)
		}
	}
	return grants
}

// ownPaths is the directory on the node that holds a module's project files. A container can create symbolic links in a
// directory that it mounts writable, so no path below such a directory counts as the module's own.
type ownPaths string

var (
	persistentPath = regexp.MustCompile(`^/project(-files)?/[^/]+$`)
	archivePath    = regexp.MustCompile(`^/files(-[a-z0-9-]+)?$`)
	writablePath   = regexp.MustCompile(`^/project(-files/[^/]+)?/[^/]+$`)
	readOnlyPath   = regexp.MustCompile(`^/files(-[a-z0-9-]+)?(/[^/]+)?$`)
)

func (root ownPaths) matches(pattern *regexp.Regexp, name string) bool {
	inner, inside := strings.CutPrefix(name, string(root))
	return inside && path.Clean(name) == name && pattern.MatchString(inner)
}

func (root ownPaths) hasResource(r schema.Resource) bool {
	if r.Type == schema.TypeArchive {
		return root.matches(archivePath, r.Path) && (r.SyncTo == "" || root.matches(persistentPath, r.SyncTo))
	}
	return r.Type == schema.TypeDirectory && root.matches(persistentPath, r.Path)
}

func (root ownPaths) hasMount(m schema.Mount) bool {
	return root.matches(writablePath, m.Source) || (m.ReadOnly && root.matches(readOnlyPath, m.Source))
}
