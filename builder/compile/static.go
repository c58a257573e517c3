package compile

import (
	"encoding/json"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/build/staticsite"
)

// planSite plans a static site. Its language is [Node] if a script builds it, and otherwise [Static].
func planSite(language string, tree sourceFiles, o Options, at Place) (*Job, error) {
	if o.OwnBase || len(o.Files) > 0 || path.Clean(o.Package) != "." {
		return nil, fault.Failed(ReasonSource, "remove the field", `"base", "files" and "package" do not apply to a static site`)
	}
	if language == Node {
		return planGeneratedSite(tree, o, at)
	}
	if o.Output != "" {
		return nil, fault.Failed(ReasonSource, `remove "output", and set "path" to the directory to serve`,
			`"output" needs a package.json with a "build" script`)
	}
	src := tree.subtree(o.Dir)
	site, err := assembleSite(src, src, o.Fallback)
	site.Components = []Component{}
	return &Job{Finish: func([]archive.Entry) (Product, error) { return site, nil }}, err
}

func planGeneratedSite(tree sourceFiles, o Options, at Place) (*Job, error) {
	o.Container = false // Node runs only during the build
	j, err := planNodeBuild(tree, o, at)
	if err != nil {
		return nil, err
	}
	assembleProject := j.Finish
	j.Unclear = ""
	j.Finish = func(collected []archive.Entry) (Product, error) {
		project, err := assembleProject(collected)
		if err != nil {
			return Product{}, err
		}
		built, src := newSourceFiles(project.Entries).subtree(path.Join(AppDirectory, o.Dir)), tree.subtree(o.Dir)
		maps.DeleteFunc(built, func(name string, _ archive.Entry) bool {
			return strings.HasPrefix(name, "node_modules/") || name == node.file || slices.Contains(nodeLockFiles, name)
		})
		output, err := findSiteOutput(built, src, o.Output)
		if err != nil {
			return Product{}, err
		}
		site, err := assembleSite(built.subtree(output), src, o.Fallback)
		site.Components = append([]Component{}, project.Components...)
		return site, err
	}
	return j, nil
}

// siteOutputs lists the default output directories of the common site generators.
var siteOutputs = []string{
	"dist", "out", "build", "_site", ".output/public", "dist/*/browser", "dist/*", ".vitepress/dist", "*/.vitepress/dist", "*/.vuepress/dist", "public",
}

// findSiteOutput returns the directory that the build script wrote. It prefers a new index.html to a committed one, and
// never takes a committed public/index.html, which is the template of many generators.
func findSiteOutput(built, src sourceFiles, configured string) (string, error) {
	const remedy = `set "output" to the directory that the script writes`
	if configured != "" {
		if !built.hasFileOrDir(configured) || built.hasFile(path.Clean(configured)) {
			return "", fault.Failed(ReasonCompile, remedy, `the script "build" wrote no files to the directory %s`, configured)
		}
		return configured, nil
	}
	for _, committed := range []bool{false, true} {
		for _, pattern := range siteOutputs {
			for _, index := range slices.Sorted(maps.Keys(built.matchingFiles(pattern + "/index.html"))) {
				if src.hasFile(index) == committed && (!committed || pattern != "public") {
					return path.Dir(index), nil
				}
			}
		}
	}
	return "", fault.Failed(ReasonCompile, remedy, `the script "build" wrote no index.html to a usual directory, such as dist, out, build or _site`)
}

// assembleSite lays out the public files for the server. src holds the committed files.
func assembleSite(files, src sourceFiles, fallback string) (Product, error) {
	public := prefixEntries(files.entries(), "", staticsite.IsPrivate)
	if len(public) == 0 {
		return Product{}, fault.Failed(ReasonSource, `commit the site's files, or correct "path"`, "the site has no files to serve")
	}
	var config staticsite.Config
	if fallback != "" {
		if config.Fallback = path.Clean(fallback); !files.hasFile(config.Fallback) || staticsite.IsPrivate(config.Fallback) {
			return Product{}, fault.Failed(ReasonSource, `set "fallback" to one of the site's pages, such as index.html`, "the site has no page %s", fallback)
		}
	}
	committed := map[string]bool{}
	for name := range src {
		committed[path.Base(name)] = true
	}
	for _, e := range public {
		if hasHashedName(e.Name, committed[path.Base(e.Name)]) {
			config.Immutable = append(config.Immutable, e.Name)
		}
	}
	text, err := json.Marshal(config)
	if err != nil {
		return Product{}, err
	}
	entries := append(prefixEntries(public, staticsite.Directory, nil), archive.Text(staticsite.ConfigFile, string(text)))
	return Product{Entries: entries, Entrypoint: []string{"/" + staticsite.Program}}, archive.Check(public)
}

var (
	hashedDirectory = regexp.MustCompile(`^(_next/static/|_astro/|_app/immutable/|_nuxt/[^/]+$)`)
	hexHash         = regexp.MustCompile(`[.-]([0-9a-f]{8,64})(\.\w+)+$`)
	// bundlerHash matches the eight characters that Rollup and esbuild append.
	bundlerHash = regexp.MustCompile(`[.-]([\w-]{8})(\.[a-z]\w*)+$`)
	wordPart    = regexp.MustCompile(`[A-Za-z][a-z]{3}`)
)

// hasHashedName reports whether a file's name contains a hash of its content. In doubt it returns false: a wrong true keeps
// an old file in browsers for a year. A person may have chosen a committed name, so that needs more evidence.
func hasHashedName(name string, committed bool) bool {
	ext := path.Ext(name)
	if ext == ".html" {
		return false
	}
	m := hexHash.FindStringSubmatch(name)
	mixedHex := m != nil && strings.ContainsAny(m[1], "abcdef") && strings.ContainsAny(m[1], "0123456789")
	if mixedHex || hashedDirectory.MatchString(name) {
		return true
	}
	if m = bundlerHash.FindStringSubmatch(name); m == nil || m[1] == strings.ToLower(m[1]) {
		return false
	}
	isCode, isAsset := ext == ".js" || ext == ".css", strings.Contains("/"+name, "/assets/")
	if committed {
		return isCode && isAsset && m[1] != strings.ToUpper(m[1]) && !wordPart.MatchString(m[1])
	}
	return isCode || isAsset
}
