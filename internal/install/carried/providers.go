package carried

import (
	"context"
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// providerImage describes the base image of an optional provider. It replaces no public image, because it has no entrypoint.
type providerImage struct {
	module   string
	account  string
	pkg      string   // the Debian package whose version is the image's tag
	programs []string // all must be installed
	links    map[string]string
	optional []string // files and directories that are included if they exist
}

var providerImages = []providerImage{
	{
		module: "mesh-redis", account: "redis", pkg: "redis-server", programs: []string{"/usr/bin/redis-server", "/usr/bin/redis-cli"},
		links: map[string]string{"usr/bin/redis-check-rdb": "redis-server", "usr/bin/redis-check-aof": "redis-server"},
	},
	{
		module: "mesh-mysql", account: "mysql", pkg: "mariadb-server-core",
		programs: []string{
			"/usr/sbin/mariadbd", "/usr/bin/mariadb", "/usr/bin/mariadb-dump", "/usr/bin/mariadb-install-db", "/usr/bin/my_print_defaults",
			"/usr/bin/mariadb-upgrade", "/usr/bin/mariadb-check",
		},
		// The first is Debian 12's name for the second.
		optional: []string{"/usr/share/mysql", "/usr/share/mariadb", "/usr/share/zoneinfo", "/usr/bin/mariadb-tzinfo-to-sql"},
	},
}

// IsOptionalProvider reports whether a module runs on one of the images of [System.Providers].
func IsOptionalProvider(module string) bool {
	return module == clusterModule || slices.ContainsFunc(providerImages, func(p providerImage) bool { return p.module == module })
}

// Providers returns the makers of the optional providers' images. It omits those whose packages are not installed.
func (s System) Providers() (makers []Maker) {
	for _, p := range providerImages {
		if !slices.ContainsFunc(p.programs, func(program string) bool { return !s.has(program) }) {
			makers = append(makers, func(ctx context.Context, cache string) (Image, error) { return s.providerImage(ctx, cache, p) })
		}
	}
	if s.hasClusterPackages() {
		makers = append(makers, s.PostgresCluster)
	}
	return makers
}

func (s System) has(name string) bool {
	_, err := os.Stat(s.localPath(name))
	return err == nil
}

// releaseSeries matches 7.0 in the package version 5:7.0.15-1.
var releaseSeries = regexp.MustCompile(`\d+\.\d+`)

func (s System) providerImage(ctx context.Context, cache string, p providerImage) (Image, error) {
	version, err := s.queryPackages(ctx, "-W", "-f", "${Version}", p.pkg)
	if err != nil {
		return Image{}, fmt.Errorf("assemble image for %s: %w", p.module, err)
	}
	key, err := s.packagesKey(ctx)
	if err != nil {
		return Image{}, fmt.Errorf("assemble image for %s: %w", p.module, err)
	}
	return cachedImage(cache, p.module, key, path.Join(localHost, p.module)+":"+releaseSeries.FindString(version), func(dir string) error {
		t, err := s.providerImageFiles(ctx, p)
		if err != nil {
			return err
		}
		return writeImageLayout(dir, t, v1.Config{Env: []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}})
	})
}

func (s System) providerImageFiles(ctx context.Context, p providerImage) (imageFiles, error) {
	t := s.newMinimalRootFS(p.account)
	var linked []string
	for _, program := range p.programs {
		if err := t.addLocalFile(program); err != nil {
			return t, err
		}
		if isELFExecutableOrLibrary(s.localPath(program)) {
			linked = append(linked, program)
		}
	}
	for name, to := range p.links {
		t.addLink(name, to)
	}
	for _, dir := range p.optional {
		if !s.has(dir) {
			continue
		}
		found, err := t.addLocalDir(dir, isTimeZoneVariant)
		if err != nil {
			return t, err
		}
		linked = append(linked, found...)
	}
	if err := t.addSharedLibraries(ctx, linked); err != nil {
		return t, err
	}
	return t, t.addShell(ctx)
}
