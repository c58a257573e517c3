package carried

import (
	"context"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

var (
	// unneededPackage matches Debian packages that toolchain images omit, because compiling and downloading
	// source code do not need them.
	unneededPackage = regexp.MustCompile(`perl|^lib(a|l|t|ub|hwa)san\d|^(dpkg|debconf|git-man|libgprofng0)$`)
	unneededFile    = regexp.MustCompile(`^/usr/share/(doc|man|info|locale|lintian)/|/gconv/|san\.a$|/lto1$|lto-dump|gcov|gold$|dwp$|scalar$|` +
		`/git-(daemon|shell|imap-send|http-(backend|fetch|push)|sh-i18n--envsubst)$`)
)

// addDebianPackages adds the files of the named packages and their dependencies to the image. It skips
// packages that are not installed.
func (t imageFiles) addDebianPackages(ctx context.Context, names ...string) error {
	all, err := t.system.installedPackagesWithDependencies(ctx, names)
	if err != nil || len(all) == 0 {
		return err
	}
	list, err := t.system.queryPackages(ctx, append([]string{"-L"}, all...)...)
	if err != nil {
		return err
	}
	for name := range strings.SplitSeq(list, "\n") {
		if err := t.addPackageFile(name); err != nil {
			return err
		}
	}
	// Add the cc and c++ links explicitly: Debian creates them through update-alternatives, so no package
	// lists them.
	for link, program := range map[string]string{"cc": "gcc", "c++": "g++"} {
		if _, ok := t.entries["usr/bin/"+program]; ok {
			t.addLink("usr/bin/"+link, program)
		}
	}
	return nil
}

func (t imageFiles) addPackageFile(name string) error {
	info, _ := os.Lstat(t.system.localPath(name)) // skip missing files: dpkg also lists files that it was configured not to install
	_, added := t.entries[mergedUsrPath(name)]
	if info == nil || added || info.IsDir() || unneededFile.MatchString(name) {
		return nil
	}
	if info.Mode()&fs.ModeSymlink == 0 {
		return t.addLocalFile(name)
	}
	to, err := os.Readlink(t.system.localPath(name))
	if err != nil {
		return err
	}
	t.addLink(mergedUsrPath(name), to)
	return nil
}

// installedPackagesWithDependencies returns the named packages and their transitive dependencies, omitting
// any that are not installed.
func (s System) installedPackagesWithDependencies(ctx context.Context, names []string) ([]string, error) {
	native, err := s.debianArchitecture(ctx)
	if err != nil {
		return nil, err
	}
	list, err := s.queryPackages(ctx, "-W", "-f", "${db:Status-Status}\t${Package}\t${Architecture}\t${Depends},${Pre-Depends}\n")
	if err != nil {
		return nil, err
	}
	type details struct{ architecture, depends string }
	installed := map[string]details{}
	for line := range strings.SplitSeq(list, "\n") {
		if f := strings.Split(line, "\t"); len(f) == 4 && f[0] == "installed" && (f[2] == "all" || f[2] == native) {
			installed[f[1]] = details{f[2], f[3]}
		}
	}
	found := map[string]bool{}
	for queue := slices.Clone(names); len(queue) > 0; queue = queue[1:] {
		name, _, _ := strings.Cut(strings.TrimSpace(queue[0]), " ") // drop the dependency's version constraint and any "| alternative"
		name = strings.TrimSuffix(name, ":any")
		if p, ok := installed[name]; ok && !found[name+":"+p.architecture] && !unneededPackage.MatchString(name) {
			found[name+":"+p.architecture] = true
			queue = append(queue, strings.Split(p.depends, ",")...)
		}
	}
	return slices.Sorted(maps.Keys(found)), nil
}
