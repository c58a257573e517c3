package host

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestCertificateBundleIsMountedWhereDirectoryHasOnlyLinks(t *testing.T) {
	t.Parallel()
	debian, fedora, rhel, bundle := t.TempDir(), t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "tls-ca-bundle.pem")
	err := errors.Join(os.WriteFile(bundle, nil, 0o600), os.WriteFile(filepath.Join(debian, certificateBundle), nil, 0o600),
		os.Symlink(bundle, filepath.Join(fedora, certificateBundle)), os.Symlink(bundle, filepath.Join(rhel, "ca-bundle.crt")))
	if err != nil {
		t.Fatal(err)
	}
	file := schema.Mount{Source: bundle, Target: "/certs/ca-certificates.crt", ReadOnly: true}
	for dir, want := range map[string]schema.Mount{debian: {Source: debian, Target: "/certs", ReadOnly: true}, fedora: file, rhel: file} {
		got := mountCertificateBundle(schema.Mount{Source: dir, Target: "/certs", ReadOnly: true}, []string{filepath.Join(dir, "ca-bundle.crt")})
		if got != want {
			t.Errorf("mount = %+v, want %+v", got, want)
		}
	}
}

func TestUsesOwnCertificateFile(t *testing.T) {
	t.Parallel()
	m := schema.Mount{Source: t.TempDir(), Target: "/certs", ReadOnly: true}
	own := filepath.Join(m.Source, "company.pem")
	if err := errors.Join(os.WriteFile(own, nil, 0o600), os.Symlink(own, filepath.Join(m.Source, certificateBundle))); err != nil {
		t.Fatal(err)
	}
	for value, want := range map[string]bool{
		"/certs/company.pem": true, "--ca=/certs/company.pem": true, "/certs/" + certificateBundle: false, "/certs/missing.pem": false, "/certs/": false,
	} {
		for _, r := range []schema.Resource{{Command: []string{value}}, {Env: map[string]string{"SSL_CERT_FILE": value}}} {
			if got := usesOwnCertificateFile(r, m); got != want {
				t.Errorf("usesOwnCertificateFile(%q, %q) = %t, want %t", r.Command, r.Env, got, want)
			}
		}
	}
}

func TestOwnedSourcesExcludeTheMachinesOwnPaths(t *testing.T) {
	t.Parallel()
	p := &modulePlan{}
	p.paths.layout = NewLayout("")
	p.nodeResources = []schema.Resource{{Type: schema.TypeDirectory, Path: "/srv/data"}, {Type: schema.TypeFile, Path: "/etc/app.conf"}}
	want := []string{"/srv/data/uploads", "/etc/app.conf", "/etc/mesh/app/secrets"}
	mounts := []schema.Mount{{Source: "/etc"}, {Source: "/srv/database"}, {Source: certificateDir}, {Volume: "cache"}}
	for _, source := range want {
		mounts = append(mounts, schema.Mount{Source: source})
	}
	if got := p.ownedSources(mounts); !slices.Equal(got, want) {
		t.Errorf("owned sources = %q, want %q", got, want)
	}
}
