package builder_test

import (
	"cmp"
	"crypto/md5"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/inspect"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// packageServer is a registry for npm, pip and Bundler.
type packageServer struct {
	url      string
	files    sync.Map // by path
	requests atomic.Int64
}

func (s *packageServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.requests.Add(1)
	text, found := s.files.Load(r.URL.Path)
	if !found {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum([]byte(text.(string))))) // Bundler checks it
	io.WriteString(w, text.(string))
}

// editedProject is a launched project whose program prints a word from its source, and one from the package lib0.
type editedProject struct {
	*testRig
	repo     *testenv.Repo
	packages *packageServer
	image    carried.Image
	count    int    // of packages
	file     string // the program
	program  string // its text, with %s for the word
	baseline string // the instructions of a Dockerfile in the usual order
	layers   []registry.StoredBlob
}

// projectKinds holds the functions that write a project.
var projectKinds = map[string]func(*editedProject){
	"node":       func(p *editedProject) { p.writeNode("") },
	"node-build": func(p *editedProject) { p.writeNode(`"build": "cp index.js built.js", "start": "node built.js"`) },
	"python":     (*editedProject).writePython,
	"ruby":       (*editedProject).writeRuby,
}

// launchProject writes a project with count packages, and adds the files that `mesh launch` generates.
func launchProject(t testing.TB, count int, write func(*editedProject)) *editedProject {
	p := &editedProject{repo: testenv.Git(t), packages: &packageServer{}, count: count}
	server := httptest.NewServer(p.packages)
	t.Cleanup(server.Close)
	p.packages.url = server.URL
	daemon := testenv.StartBuildKit(t, testenv.BuildKitOptions{Allow: []string{server.URL}})
	p.testRig = newTestRig(t, "one", registrytest.Start(t)).withEngine(testenv.Engine(t)).withNetworkedBuildKit(daemon.Address)
	write(p)
	for name, text := range fillerFiles("views/%d.txt", 100, 10) {
		p.repo.Write(name, text)
	}
	p.edit("draft")
	proposal, err := project.ProposeDirectory(t.Context(), project.Options{Rules: inspect.Rules{}, Dir: p.repo.Dir}, "m")
	noError(t, err)
	for name, text := range proposal.Files {
		p.repo.Write(name, string(text))
	}
	return p
}

func (p *editedProject) edit(word string) {
	p.repo.Write(p.file, fmt.Sprintf(p.program, word))
	p.repo.Commit("print " + word)
}

func (p *editedProject) job() schema.Job { return schema.Job{Repository: p.repo.URL()} }

func serverImage(result schema.Result) string {
	built := result.Manifest.Artifacts["server"]
	return cmp.Or(built.Image, built.Digest)
}

// newLayers returns the layers of a build's image that the previous call did not see.
func (p *editedProject) newLayers(result schema.Result) []registry.StoredBlob {
	image, err := p.client.ReadImage(p.t.Context(), "modules/m/server", serverImage(result), platform)
	noError(p.t, err)
	previous := p.layers
	p.layers = slices.Clone(image.Layers)
	return slices.DeleteFunc(image.Layers, func(layer registry.StoredBlob) bool { return slices.Contains(previous, layer) })
}

// packageSize is less than the size of one package, even compressed, and more than that of a project's own files.
const packageSize = 300_000

// assertReusedPackages checks a build that followed an edit, and returns the size of its new layers.
func (p *editedProject) assertReusedPackages(result schema.Result) (published int64) {
	p.t.Helper()
	if requests := p.packages.requests.Swap(0); requests > 0 {
		p.t.Errorf("requests for packages = %d, want 0\n%s", requests, result.Log)
	}
	for _, layer := range p.newLayers(result) {
		published += layer.Size
	}
	if published == 0 || published >= packageSize {
		p.t.Errorf("new layers = %d bytes, want only the source\n%s", published, result.Log)
	}
	return published
}

// fillerFiles returns files of random comments.
func fillerFiles(pattern string, count, lines int) map[string]string {
	files := map[string]string{}
	for i := range count {
		var text strings.Builder
		for range lines {
			text.WriteString("# " + rand.Text() + "\n")
		}
		files[fmt.Sprintf(pattern, i)] = text.String()
	}
	return files
}

func packageFiles(pattern string) map[string]string { return fillerFiles(pattern, 100, 300) }

// useImage makes the project declare the version of a language's image.
func (p *editedProject) useImage(language string, assemble carried.Maker) {
	var err error
	p.image, err = assemble(p.t.Context(), filepath.Join(sharedCacheDir, "carried"))
	noError(p.t, err)
	_, version, _ := strings.Cut(p.image.Reference, ":")
	p.repo.Write("."+language+"-version", version+"\n")
	if !compile.NeedsBase(language) {
		p.importToolchainImage(sampleProject{makeImage: assemble})
		return
	}
	p.withToolchainImage(language).Toolchains[language].(*toolchain.Container).Proxy = p.packages.url
}

func (p *editedProject) writeNode(scripts string) {
	p.useImage(compile.Node, carried.Node)
	p.file = "index.js"
	p.program = `console.log("%s", require("lib0"))`
	p.baseline = "COPY package.json package-lock.json ./\nRUN npm ci --no-audit --no-update-notifier\nCOPY . .\n"
	if scripts != "" {
		p.baseline += "RUN npm run build --no-update-notifier\n"
	}
	p.lockNodePackages(scripts, `echo 'module.exports = \"installed\"' >index.js`)
}

// lockNodePackages publishes new packages. install is the script of lib0, as JSON text.
func (p *editedProject) lockNodePackages(scripts, install string) {
	var wanted, locked []string
	for i := range p.count {
		files := packageFiles("package/%d.js")
		files["package/package.json"] = fmt.Sprintf(`{"name": "lib%d", "version": "1.0.0", "scripts": {"install": "%s"}}`, i, install)
		tarball := createTarball(p.t, files)
		sum := sha512.Sum512([]byte(tarball))
		file := fmt.Sprintf("/%x.tgz", sum[:8])
		p.packages.files.Store(file, tarball)
		wanted = append(wanted, fmt.Sprintf(`"lib%d": "1.0.0"`, i))
		locked = append(locked, fmt.Sprintf(`"node_modules/lib%d": {"version": "1.0.0", "resolved": %q, "integrity": "sha512-%s", "hasInstallScript": %t}`,
			i, p.packages.url+file, base64.StdEncoding.EncodeToString(sum[:]), install != ""))
		install = ""
	}
	dependencies := `"dependencies": {` + strings.Join(wanted, ", ") + "}"
	p.repo.Write("package.json", `{"scripts": {`+scripts+`}, `+dependencies+"}")
	p.repo.Write("package-lock.json", `{"lockfileVersion": 3, "packages": {"": {`+dependencies+"}, "+strings.Join(locked, ", ")+"}}")
}

func (p *editedProject) writePython() {
	p.useImage(compile.Python, carried.Python)
	p.file = "main.py"
	p.program = "import lib0\nprint('%s', lib0.word)\n"
	p.baseline = "COPY requirements.txt ./\nRUN python3 -m pip install --disable-pip-version-check -i " + p.packages.url + " -r requirements.txt\nCOPY . .\n"
	var requirements string
	for i := range p.count {
		name := fmt.Sprint("lib", i)
		files := packageFiles(name + "/m%d.py")
		files[name+"/__init__.py"] = "word = 'installed'\n"
		wheel := name + "-1.0-py3-none-any.whl"
		p.packages.files.Store("/"+wheel, createPythonWheel(p.t, name, "1.0", files))
		p.packages.files.Store("/"+name+"/", fmt.Sprintf(`<!DOCTYPE html><a href="/%s">%[1]s</a>`, wheel))
		requirements += name + "==1.0\n"
	}
	p.repo.Write("requirements.txt", requirements)
}

// buildGems packs each directory of the working directory.
const buildGems = `Dir["*"].each { |name| Dir.chdir(name) {
  Gem::Package.build(Gem::Specification.new(name, "1.0") { |s| s.summary = name; s.authors = [name]; s.files = Dir["lib/*"] }, true) } }`

func (p *editedProject) writeRuby() {
	p.useImage("ruby", carried.Ruby)
	p.file = "config.ru"
	p.program = "require 'bundler/setup'\nrequire 'lib0'\nputs '%s ' + WORD\n"
	p.baseline = "COPY Gemfile Gemfile.lock ./\nRUN bundle install\nCOPY . .\n"
	dir := p.t.TempDir()
	for i := range p.count {
		files := packageFiles("%d.rb")
		files[fmt.Sprintf("lib%d.rb", i)] = "WORD = 'installed'\n"
		lib := filepath.Join(dir, fmt.Sprint("lib", i), "lib")
		noError(p.t, os.MkdirAll(lib, 0o755))
		for name, text := range files {
			noError(p.t, os.WriteFile(filepath.Join(lib, name), []byte(text), 0o644))
		}
	}
	if out, err := exec.Command("/usr/bin/ruby", "-C", dir, "-rrubygems/package", "-e", buildGems).CombinedOutput(); err != nil {
		p.t.Fatalf("build the gems: %v\n%s", err, out)
	}
	var versions, gems, specs, names string
	for i := range p.count {
		name := fmt.Sprint("lib", i)
		gem, err := os.ReadFile(filepath.Join(dir, name, name+"-1.0.gem"))
		noError(p.t, err)
		info := fmt.Sprintf("---\n1.0 |checksum:%x\n", sha256.Sum256(gem))
		p.packages.files.Store("/gems/"+name+"-1.0.gem", string(gem))
		p.packages.files.Store("/info/"+name, info)
		versions += fmt.Sprintf("%s 1.0 %x\n", name, md5.Sum([]byte(info)))
		gems += "gem '" + name + "'\n"
		specs += "    " + name + " (1.0)\n"
		names += "  " + name + "\n"
	}
	p.packages.files.Store("/versions", "---\n"+versions)
	p.repo.Write("Procfile", "web: ruby config.ru\n")
	p.repo.Write("Gemfile", "source '"+p.packages.url+"'\n"+gems)
	p.repo.Write("Gemfile.lock", "GEM\n  remote: "+p.packages.url+"/\n  specs:\n"+specs+"\nPLATFORMS\n  ruby\n\nDEPENDENCIES\n"+names)
}
