package host

import (
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/schema"
)

// Debian's directory of CA certificates, which modules mount, and the file in it that contains them all.
const (
	certificateDir    = "/etc/ssl/certs"
	certificateBundle = "ca-certificates.crt"
)

// otherCertificateBundles are the CA bundles of Fedora and RHEL, of their later releases, and of SUSE.
var otherCertificateBundles = []string{"/etc/pki/tls/certs/ca-bundle.crt", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "/etc/ssl/ca-bundle.pem"}

// mountCertificateBundle returns a mount that gives a container this machine's CA bundle under Debian's name.
// On other distributions, the directory m.Source has only links, which lead nowhere in a container. The
// result is then the file that they lead to.
func mountCertificateBundle(m schema.Mount, otherBundles []string) schema.Mount {
	own := path.Join(m.Source, certificateBundle)
	if info, err := os.Lstat(own); err == nil && info.Mode().IsRegular() {
		return m
	}
	for _, bundle := range append([]string{own}, otherBundles...) {
		if file, err := filepath.EvalSymlinks(bundle); err == nil {
			m.Source, m.Target = file, path.Join(m.Target, certificateBundle)
			break
		}
	}
	return m
}

// usesOwnCertificateFile reports whether a container's command or environment names a regular file in the mounted
// directory, as the setting ca-bundle can. Mounting only the machine's bundle would hide that file.
func usesOwnCertificateFile(r schema.Resource, m schema.Mount) bool {
	return slices.ContainsFunc(slices.AppendSeq(slices.Concat(r.Entrypoint, r.Command), maps.Values(r.Env)), func(value string) bool {
		_, name, found := strings.Cut(value, path.Clean(m.Target)+"/")
		if !found {
			return false
		}
		info, err := os.Lstat(path.Join(m.Source, name))
		return err == nil && info.Mode().IsRegular()
	})
}

// ownedSources returns the sources of the mounts that the host created or manages. mounts must have their
// actual paths on this machine.
func (p *modulePlan) ownedSources(mounts []schema.Mount) (sources []string) {
	owned := []string{p.paths.layout.State, p.paths.layout.Path("/etc/mesh"), p.paths.layout.Path("/var/lib/mesh")}
	for _, w := range p.nodeResources {
		if w.Type == schema.TypeDirectory || w.Type == schema.TypeArchive || w.Type == schema.TypeFile {
			owned = append(owned, p.paths.layout.Path(w.Path))
		}
	}
	for _, m := range mounts {
		if slices.ContainsFunc(owned, func(dir string) bool { return subpath.Within(m.Source, dir) }) {
			sources = append(sources, m.Source)
		}
	}
	return sources
}
