package scaffold

import (
	"cmp"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/build/staticsite"
	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/schema"
)

var (
	siteGenerator = regexp.MustCompile(`\b(astro|react-scripts|vue-cli-service|ng|gatsby|docusaurus|vitepress|vuepress|craco) build\b|` +
		`\b(nuxt|nuxi|hexo) generate\b|\beleventy\b|\bnext export\b`)
	// bundler matches the tools that build servers and libraries too.
	bundler = regexp.MustCompile(`\b(vite build|parcel|webpack|rsbuild)\b`)
	// assetTool matches the tools that usually write beside the pages that use their output.
	assetTool = regexp.MustCompile(`\b(tailwindcss|postcss|sass|lessc)\b`)
	// fileServer matches a start script that only previews a site.
	fileServer = regexp.MustCompile(`(?m)(^|&& |npx (-y )?|=\S+ )(vite|astro|react-scripts|vue-cli-service|ng|gatsby|docusaurus|vitepress|vuepress|craco|` +
		`hexo|(@11ty/)?eleventy|parcel|webpack(-dev-server)?|rsbuild|next|nux[ti]|serve|sirv|http-server|live-server|lite-server|browser-sync)([ @]|$)`)
	noServerRendering = regexp.MustCompile(`\bssr *: *false`)
	nextExport        = regexp.MustCompile(`\boutput *: *["']export["']`)
	configuredOutput  = regexp.MustCompile(`\b(?:outDir|outputDir|distDir) *: *["']([\w./-]+)["']`)
	eleventyOutput    = regexp.MustCompile(`\boutput *: *["']([\w./-]+)["']`)
	viteRoot          = regexp.MustCompile(`\broot *: *["']([\w./-]+)["']`)
	basePath          = regexp.MustCompile(`\b(?:base|basePath|publicPath) *: *["']((?:https?://|/\w)[^"']*)["']`)
	adapterFallback   = regexp.MustCompile(`\bfallback *: *["']([\w.-]+\.html)["']`)
)

// serverRenderers are the packages that make a site generator's output need a server.
var serverRenderers = []string{
	"@astrojs/node", "@sveltejs/adapter-node", "@remix-run/node", "@react-router/node", "@tanstack/react-start", "@solidjs/start", "@angular/ssr",
}

// clientRouters are the packages that show pages for paths that have no file.
var clientRouters = []string{
	"react-router", "react-router-dom", "@tanstack/react-router", "wouter", "vue-router", "@angular/router", "@solidjs/router", "preact-router", "svelte-routing",
}

// hasNodeServer reports whether a Node project runs more than a file server.
func (p *project) hasNodeServer(pkg nodePackage) bool {
	start := pkg.script("start")
	hasServer := len(p.processes) > 0 || p.glob("server.[jt]s", "server.[cm]js") != nil || pkg.Dependencies["express"]+pkg.Dependencies["fastify"] != ""
	previews := fileServer.MatchString(start) && !watchedFile.MatchString(start)
	return hasServer || pkg.Uses(serverRenderers...) || (start != "" && !previews)
}

// detectGeneratedSite reports whether the script "build" writes a static site.
func (p *project) detectGeneratedSite() (site schema.Artifact, found bool) {
	pkg := p.readNodePackage()
	build, config := pkg.script("build"), p.readNodeConfig()
	root := path.Clean(firstGroup(viteRoot, config))
	hasPage := p.glob(path.Join(root, "index.html"), "src/index.html", "public/index.html") != nil
	switch site.Path = "."; {
	case noServerRendering.MatchString(p.readCode("react-router.config.*")):
		site.Output, site.Fallback = "build/client", "index.html"
	case strings.Contains(config, "@sveltejs/adapter-static") && !strings.Contains(config, "@sveltejs/adapter-node") && len(p.processes) == 0:
		site.Output, site.Fallback = cmp.Or(firstGroup(svelteOutput, config), "build"), firstGroup(adapterFallback, config)
	case build == "", p.hasNodeServer(pkg):
		return site, false
	case siteGenerator.MatchString(build), nextExport.MatchString(config), hasPage && bundler.MatchString(build):
		output := firstGroup(configuredOutput, config)
		for _, name := range p.glob(".eleventy.*js", "eleventy.config.*") {
			output = firstGroup(eleventyOutput, p.readFileStart(name))
		}
		if output != "" || root != "." {
			site.Output = path.Join(root, cmp.Or(output, "dist"))
		}
		if hasPage && pkg.Uses(clientRouters...) {
			site.Fallback = "index.html"
		}
	case p.hasFile("index.html") && assetTool.MatchString(build):
		site.Output = "."
	default:
		return site, false
	}
	if !filepath.IsLocal(site.Output) {
		site.Output = ""
	}
	return site, true
}

// configureNodeSite configures a static site if package.json describes one, and reports whether it does.
func (p *project) configureNodeSite() bool {
	if pkg := p.readNodePackage(); pkg.script("build") == "" {
		onlyServesFiles := pkg.script("start") != "" || detectProtocol(p.concatenateSourceFiles(buildrules.Node)) == unknownProtocol
		return !p.hasNodeServer(pkg) && onlyServesFiles && p.configurePlainSite(siteDirectories...)
	}
	site, found := p.detectGeneratedSite()
	if !found {
		return false
	}
	p.configureSite("package.json", site)
	p.addWarning(`the output of the script "build" is served as a static site; Node does not run`)
	if site.Fallback != "" {
		p.addWarning(`paths without a file get %s, as a single-page application needs; remove "fallback" for status 404`, site.Fallback)
	}
	return true
}

// flagBasePath points out a site that is built for another address, usually that of GitHub Pages.
func (p *project) flagBasePath() {
	if base := firstGroup(basePath, p.readNodeConfig()); base != "" {
		p.addDecision(`the pages load their assets from %.80q, but the site is served at /; remove that base from the build's config file`, base)
	}
}

// siteDirectories lists where a site without a build usually has its index.html.
var siteDirectories = []string{".", "public", "site", "www", "html", "htdocs", "dist"}

// configurePlainSite serves the first of dirs that has an index.html, and reports whether there is one.
func (p *project) configurePlainSite(dirs ...string) bool {
	i := slices.IndexFunc(dirs, func(dir string) bool {
		index := path.Join(dir, "index.html")
		return p.hasFile(index) && !strings.HasPrefix(p.readFileStart(index), "---") // front matter needs a generator such as Jekyll
	})
	if i < 0 {
		return false
	}
	p.configureSite(path.Join(dirs[i], "index.html"), schema.Artifact{Path: dirs[i]})
	p.Tentative = true
	p.addWarning("every file in the directory %q becomes public, except dot files, env files and module.json", dirs[i])
	return true
}

func (p *project) configureSite(from string, site schema.Artifact) {
	site.Kind, site.Language = schema.KindBundle, buildrules.Static
	p.From, p.artifact, p.Static = from, site, true
	p.container.User, p.container.ReadOnly = "65532:65532", true
	port := cmp.Or(p.options.Port, staticsite.Port)
	if port != staticsite.Port {
		p.setPortVariable(port)
	}
	p.expose(listener{ports: []schema.Port{{Container: port}}, protocol: httpProtocol})
	if p.container.Health != nil {
		p.container.Health.Status = nil // the site has a page at /
	}
}

// firstGroup returns the first group of the pattern's first match, or "".
func firstGroup(pattern *regexp.Regexp, text string) string {
	if m := pattern.FindStringSubmatch(text); m != nil {
		return m[1]
	}
	return ""
}
