package scaffold

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
	"github.com/mesh-control/mesh/internal/project/langversion"
)

// configureGeneratedDockerfile builds a project whose language has no bundle. from is the file that identifies it.
func (p *project) configureGeneratedDockerfile(from string, instructions func(*project) ([]string, error)) error {
	name := "Dockerfile"
	if p.DevelopmentDockerfile != "" || (p.chosenFile != "" && p.hasFile(name)) {
		name += ".mesh"
	}
	if p.top().hasFile(name) {
		return fmt.Errorf("the application needs a %s, and the project's root already has another; remove that, or give the application its own", name)
	}
	lines, err := instructions(p)
	if err != nil {
		return err
	}
	if p.buildArgs[buildrules.MemberArg] != p.member {
		return fmt.Errorf("%s is not a JavaScript application; launch that directory itself", p.member)
	}
	text := []byte("# A draft from Mesh. Add the system packages and extensions that the application needs.\n" +
		"# A version that the project declares replaces the default below.\n" +
		strings.Join(slices.Concat(p.versionArgs, p.toolStages, lines), "\n") + "\n")
	err = p.configureImageFromText(name, text)
	p.From, p.Files[name], p.Tentative = from, text, p.framework.name == ""
	p.addWarning("the generated Dockerfile is a draft; check its version, and add the system packages that the application needs")
	return err
}

// serveInstructions end a Dockerfile with the declared web process, or else with command.
func (p *project) serveInstructions(command string) []string {
	command = cmp.Or(p.processes[webProcess].command, command)
	port := cmp.Or(p.options.Port, firstMatchingPort(command, commandPort), p.framework.port, defaultPort)
	p.setPortVariable(port)
	return []string{fmt.Sprintf("EXPOSE %d", port), "CMD " + buildrules.JSONWords(buildrules.Entrypoint(command))}
}

// versionArg declares the build argument that holds a language's version, and returns a reference to it.
func (p *project) versionArg(language string) (string, error) {
	version, err := p.chooseVersion(language)
	p.versionArgs = append(p.versionArgs, "ARG "+langversion.Arg(language)+"="+version)
	return "${" + langversion.Arg(language) + "}", err
}

// copyInstructions enter the application's directory, install its packages, and copy the project to /app.
func (p *project) copyInstructions(packages installation) []string {
	enter := []string{"WORKDIR /app"}
	if p.member != "" {
		p.buildArgs[buildrules.MemberArg] = p.member
		enter = []string{"ARG " + buildrules.MemberArg, "WORKDIR /app/$" + buildrules.MemberArg}
	}
	return slices.Concat(enter, packages.before, []string{"COPY . /app"}, packages.after)
}

// argInstructions pass the public variables to the steps that follow.
func (p *project) argInstructions() (lines []string) {
	names := slices.AppendSeq(slices.AppendSeq(p.exampleVariables(), maps.Keys(p.options.Variables)), maps.Keys(p.buildArgs))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if buildrules.IsPublicVariable(name) || (p.buildArgs[name] != "" && name != buildrules.MemberArg) {
			lines = append(lines, "ARG "+name)
		}
	}
	return lines
}

// flagMissingArgs names the arguments of the project's Dockerfile that the config will have, and that its builds will not get.
func (p *project) flagMissingArgs() {
	if !p.ownImage {
		return
	}
	dockerfile := p.readDockerfile(p.From)
	names := dockerfile.ArgNames()
	for _, command := range dockerfile.GlobalArgs {
		for _, arg := range command.Args {
			names = append(names, arg.Key)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.options.Variables)) {
		isGiven := p.buildArgs[name] != "" || (p.Module.BuildVariables != nil && buildrules.IsPublicVariable(name))
		if !isGiven && name != "PORT" && slices.Contains(names, name) { // PORT is not stored
			p.addDecision("%s: %s", p.From, buildrules.DescribeMissingArg(name))
		}
	}
}

const aptInstall = "RUN apt-get update && apt-get install -y --no-install-recommends %s && rm -rf /var/lib/apt/lists/*"

// installNode adds Node to a Debian image, and installs the packages. Asset builds often call the application's own language too.
func (p *project) installNode() (installation, error) {
	if !p.hasFile("package.json") {
		return installation{}, nil
	}
	version, err := p.versionArg(buildrules.Node)
	p.toolStages = append(p.toolStages, "FROM "+langversion.Image(buildrules.Node, version)+" AS node")
	node := newInstaller(p).installWithNPM("./")
	node.before = slices.Insert(node.before, 0, "COPY --from=node /usr/local /opt/node", "ENV PATH=$PATH:/opt/node/bin")
	node.after = append(node.after, p.argInstructions()...)
	return node, err
}

func (p *project) rubyInstructions() ([]string, error) {
	version, err := p.versionArg(langversion.Ruby)
	if err != nil {
		return nil, err
	}
	lines := []string{"FROM " + langversion.Image(langversion.Ruby, version), "WORKDIR /app", "ENV RACK_ENV=production BUNDLE_WITHOUT=development:test"}
	if p.dependencies = p.readDependencies(langversion.Ruby); p.dependsOn("image-processing") {
		lines = append(lines, fmt.Sprintf(aptInstall, "libvips"))
	}
	var node installation
	if p.hasFile("bin/rails") {
		if node, err = p.installNode(); err != nil {
			return nil, err
		}
	}
	gems, copySource := newInstaller(p).installGems(p.dependsOn("puma") || p.processes[webProcess].command != "")
	lines = slices.Concat(lines, gems.before, node.before, []string{copySource}, gems.after, node.after)
	if p.hasFile("bin/rails") {
		lines = append(lines, "ENV RAILS_ENV=production", "RUN mkdir -p tmp/pids")
		if p.glob("app/assets/*/*") != nil {
			lines = append(lines, "RUN SECRET_KEY_BASE=unused bundle exec rails assets:precompile")
		}
	}
	return append(lines, p.serveInstructions("bundle exec puma --bind tcp://0.0.0.0:$PORT")...), nil
}

// herokuPHP matches the web servers of Heroku's buildpack, and captures the document root.
var herokuPHP = regexp.MustCompile(`^\S*heroku-php-(?:apache2|nginx)(?: +([\w./-]*))?$`)

// phpExtensions lists the Debian packages that build the extensions which the official image lacks.
var phpExtensions = variables{
	"bcmath": "", "exif": "", "gd": "libpng-dev libjpeg-dev", "gmp": "libgmp-dev", "intl": "libicu-dev", "mysqli": "", "pcntl": "", "pdo_mysql": "",
	"pdo_pgsql": "libpq-dev", "pgsql": "libpq-dev", "sockets": "", "zip": "libzip-dev",
}

func (p *project) findPHPIndex() string {
	return cmp.Or(p.glob("public/index.php", "web/index.php", "index.php")...)
}

// phpSettings override php.ini-production, which leaves $_ENV empty and refuses a phone's photo.
const phpSettings = "variables_order=EGPCS upload_max_filesize=64M post_max_size=64M"

func (p *project) phpInstructions() ([]string, error) { return p.phpInstructionsWith("") }

// phpInstructionsWith also runs a script of package.json, if one is named.
func (p *project) phpInstructionsWith(assetScript string) ([]string, error) {
	version, err := p.versionArg(langversion.PHP)
	if err != nil {
		return nil, err
	}
	if err := p.checkRedisExtension(); err != nil {
		return nil, err
	}
	port, documentRoot, web := cmp.Or(p.options.Port, p.framework.port, 80), path.Dir(p.findPHPIndex()), p.processes[webProcess].command
	if m := herokuPHP.FindStringSubmatch(web); m != nil {
		documentRoot, web, p.procfile.Skip = path.Clean(m[1]), "", []string{webProcess}
	} else if strings.Contains(web, "heroku-php-") {
		return nil, errors.New("the Procfile's web process configures Heroku's own web server; give it only the document root, or add a Dockerfile")
	}
	lines := []string{
		"FROM " + langversion.Image(langversion.PHP, version) + "-apache",
		`RUN a2enmod rewrite && cp "$PHP_INI_DIR/php.ini-production" "$PHP_INI_DIR/php.ini"`,
		`RUN printf '%s\n' ` + phpSettings + ` >"$PHP_INI_DIR/conf.d/mesh.ini"`,
		`RUN echo 'RedirectMatch 404 "/(\.(?!well-known/)|(Dockerfile(\.mesh)?|Procfile|module\.json|composer\.(json|lock))$)|^/auth\.json$"' >/etc/apache2/conf-enabled/private.conf`,
	}
	if p.options.Routes {
		lines = append(lines, `RUN echo 'SetEnvIf X-Forwarded-Proto https HTTPS=on' >/etc/apache2/conf-enabled/ingress.conf`)
	}
	if documentRoot != "." {
		lines = append(lines, "RUN sed -i 's#/var/www/html#&/"+documentRoot+"#' /etc/apache2/sites-available/000-default.conf")
	}
	if port != 80 {
		lines = append(lines, fmt.Sprintf(`RUN sed -i 's/\b80\b/%d/' /etc/apache2/ports.conf /etc/apache2/sites-available/000-default.conf`, port))
	}
	var node installation
	if assetScript != "" {
		if node, err = p.installNode(); err != nil {
			return nil, err
		}
		_, manager := newInstaller(p).nodeInstallInstruction()
		node.after = append(node.after, "RUN "+manager+" run "+assetScript+" && rm -rf node_modules")
	}
	composer := newInstaller(p).installComposerPackages()
	lines = slices.Concat(lines, p.phpExtensionInstructions(), []string{"WORKDIR /var/www/html"},
		composer.before, node.before, []string{"COPY --chown=www-data:www-data . ."}, composer.after, node.after)
	if web != "" {
		lines = append(lines, "STOPSIGNAL SIGTERM") // the base image has Apache's
		return append(lines, p.serveInstructions(web)...), nil
	}
	return append(lines, fmt.Sprintf("EXPOSE %d", port)), nil
}

// phpRequirements returns what composer.json and the locked packages require, by name.
func (p *project) phpRequirements() map[string]string {
	var lock format.ComposerLock
	_ = format.ParseJSON(p.readFileStart("composer.lock"), &lock) // Composer reports an invalid file
	required := p.readDependencies(langversion.PHP)
	for _, locked := range lock.Packages {
		maps.Copy(required, locked.Require)
	}
	return required
}

// newestPHPWithRedis is the last series whose image has pecl. No release of the extension redis compiles on a later one, so another
// installer would not help.
const newestPHPWithRedis = "8.5"

func (p *project) needsRedisExtension() bool {
	return p.phpRequirements()["ext-redis"] != "" || slices.Contains(slices.Concat(p.options.Databases, p.platform.databases), "redis")
}

// checkRedisExtension refuses a project that needs the extension, and accepts no PHP that can install it.
func (p *project) checkRedisExtension() error {
	declared, err := langversion.Read(langversion.PHP, p.member, p.top().readFileStart)
	if err != nil || !p.needsRedisExtension() {
		return err
	}
	if version := declared.Choose(newestPHPWithRedis); !langversion.IsOlder(version, "8.6") {
		return fmt.Errorf("%s: the extension redis cannot be installed on PHP %s; allow PHP %s there, or add a Dockerfile", declared.File, version, newestPHPWithRedis)
	}
	return nil
}

// phpExtensionInstructions install the database drivers, the extensions that Composer's files name, and pcntl, without which a
// worker cannot handle its stop signal. Any later commit can add a worker.
func (p *project) phpExtensionInstructions() []string {
	if !p.hasFile("composer.json") && len(p.options.Databases) == 0 {
		return []string{"RUN docker-php-ext-install pcntl"}
	}
	required := p.phpRequirements()
	packages, install := "unzip", "docker-php-ext-install"
	for _, name := range slices.Sorted(maps.Keys(phpExtensions)) {
		if strings.HasPrefix(name, "pdo_") || name == "pcntl" || required["ext-"+name] != "" {
			packages, install = strings.TrimSpace(packages+" "+phpExtensions[name]), install+" "+name
		}
	}
	if required["ext-gd"] != "" {
		install = "docker-php-ext-configure gd --with-jpeg && " + install
	}
	if p.needsRedisExtension() {
		install += " && pecl install redis && docker-php-ext-enable redis"
	}
	return []string{fmt.Sprintf(aptInstall, packages), "RUN " + install}
}

func (p *project) laravelInstructions() ([]string, error) {
	scripts := p.readNodePackage().Scripts
	builds := slices.DeleteFunc([]string{"build", "production"}, func(name string) bool { return scripts[name] == "" })
	lines, err := p.phpInstructionsWith(cmp.Or(builds...))
	if err != nil {
		return nil, err
	}
	return append(lines,
		"RUN mkdir -p /data storage/app/public && touch /data/database.sqlite && ln -sfn ../storage/app/public public/storage \\",
		"    && chown -R www-data:www-data /data storage bootstrap/cache", "ENV VIEW_COMPILED_PATH=/tmp", "USER www-data"), nil
}

// siteInstructions serve a directory of the stage "build".
func (p *project) siteInstructions(dir, fallback string) []string {
	p.Static = true
	port, last := cmp.Or(p.options.Port, 80), "=404"
	if fallback != "" {
		last = "/" + fallback
	}
	return []string{
		"FROM docker.io/library/nginx:stable",
		fmt.Sprintf("RUN echo 'server { listen %d; root /site; absolute_redirect off; error_page 404 /404.html; try_files $uri $uri.html $uri/ %s; }' \\", port, last),
		"    >/etc/nginx/conf.d/default.conf", "COPY --from=build " + dir + " /site", fmt.Sprintf("EXPOSE %d", port),
	}
}

func (p *project) hugoInstructions() ([]string, error) {
	build := `RUN hugo --minify --baseURL "$BASE_URL/" --destination /site`
	if p.hasFile("go.mod") { // Hugo finds the modules to download in the site's configuration
		build = runWithCache(strings.TrimPrefix(build, "RUN ")+" --cacheDir /tmp/hugo", "/tmp/hugo/modules")
	}
	if p.hasFile("theme.toml") && p.glob("content/*", "content/*/*") == nil {
		if p.glob("exampleSite/content/*", "exampleSite/content/*/*") == nil {
			return nil, errors.New("theme.toml shows a Hugo theme, which has no pages; launch a site that uses it")
		}
		build += " --source exampleSite --themesDir / --theme app"
		p.addDecision("theme.toml shows a Hugo theme, so its exampleSite is served")
	}
	version, err := p.versionArg(langversion.Hugo)
	lines := []string{"FROM ghcr.io/gohugoio/hugo:v" + version + " AS build", "USER root"}
	lines = append(lines, p.copyInstructions(newInstaller(p).installWithNPM("/app/"))...)
	if p.options.Routes {
		p.buildArgs["BASE_URL"] = routeURL
	}
	lines = append(lines, "# The build gets no git history.", "ENV HUGO_ENABLEGITINFO=false", "ARG BASE_URL", build)
	return append(lines, p.siteInstructions("/site", "")...), err
}

var bunCommand = regexp.MustCompile(`\bbunx? `)

func (p *project) usesBun() bool {
	top, scripts := p.top(), p.readNodePackage().Scripts
	if bunCommand.MatchString(cmp.Or(p.processes[webProcess].command, scripts["start"], scripts["dev"]) + " " + scripts["build"]) {
		return true
	}
	return top.glob("package-lock.json", "npm-shrinkwrap.json", "pnpm-lock.yaml", "yarn.lock") == nil &&
		(top.glob("bun.lock", "bun.lockb") != nil || strings.HasPrefix(top.readNodePackage().PackageManager, "bun@"))
}

// bunInstructions add Bun to a Node image, because Bun runs most packages' programs with Node.
func (p *project) bunInstructions() ([]string, error) {
	bun, bunErr := p.versionArg(langversion.Bun)
	node, err := p.versionArg(buildrules.Node)
	if err = cmp.Or(bunErr, err); err != nil {
		return nil, err
	}
	pkg := p.readNodePackage()
	dir := path.Join("/app", p.member)
	lines := []string{
		"FROM docker.io/oven/bun:" + bun + " AS bun",
		"FROM " + langversion.Image(buildrules.Node, node) + " AS build", "COPY --from=bun /usr/local/bin/bun /usr/local/bin/",
		"RUN ln -s bun /usr/local/bin/bunx",
	}
	lines = append(lines, p.copyInstructions(newInstaller(p).installWithBun("/app/"))...)
	lines = append(lines, "ENV NODE_ENV=production PATH="+dir+"/node_modules/.bin:/app/node_modules/.bin:$PATH")
	if pkg.Scripts["build"] != "" {
		lines = append(append(lines, p.argInstructions()...), "RUN bun run build")
	}
	if site, found := p.detectGeneratedSite(); found {
		lines = append(lines, "RUN for dir in "+cmp.Or(site.Output, ".output/public dist/*/browser dist out build _site")+
			`; do [ ! -d "$dir" ] || exec cp -rL "$dir" /site; done; exit 1`)
		return append(lines, p.siteInstructions("/site", site.Fallback)...), nil
	}
	command := p.nodeStartCommand(pkg)
	entry := p.glob(firstGroup(watchedFile, pkg.script("dev")), path.Clean(pkg.Module), path.Clean(pkg.Main), "index.[jt]s", "src/index.[jt]s")
	switch {
	case command != "":
	case pkg.Scripts["start"] != "":
		command = "bun run start"
	case entry != nil:
		command = "bun " + entry[0]
	case p.processes[webProcess].command == "":
		return nil, errors.New(`found a Bun project without a start command; add the script "start" to package.json`)
	}
	p.framework.port = cmp.Or(p.framework.port, bunPort)
	p.framework.port = p.detectServer(p.withScripts(cmp.Or(p.processes[webProcess].command, command)), p.concatenateSourceFiles(buildrules.Node)).ports[0].Container
	return append(lines, p.serveInstructions(command)...), nil
}

const bunPort = 3000
