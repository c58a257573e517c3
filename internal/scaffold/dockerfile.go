package scaffold

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/buildrules"
	"github.com/mesh-control/mesh/internal/langversion"
)

// configureGeneratedDockerfile builds a project whose language has no bundle. from is the file that identifies it.
func (p *project) configureGeneratedDockerfile(from string, instructions func(*project) ([]string, error)) error {
	name := "Dockerfile"
	if p.DevelopmentDockerfile != "" {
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
	var words strings.Builder
	encoder := json.NewEncoder(&words)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(buildrules.Entrypoint(command)) // writes strings to memory
	return []string{fmt.Sprintf("EXPOSE %d", port), "CMD " + strings.TrimSpace(words.String())}
}

// versionArg declares the build argument that holds a language's version, and returns a reference to it.
func (p *project) versionArg(language string) (string, error) {
	version, err := p.chooseVersion(language)
	p.versionArgs = append(p.versionArgs, "ARG "+langversion.Arg(language)+"="+version)
	return "${" + langversion.Arg(language) + "}", err
}

// copyInstructions copy the project to /app, and enter the application's directory.
func (p *project) copyInstructions() string {
	if p.member == "" {
		return "COPY . /app\nWORKDIR /app"
	}
	p.buildArgs[buildrules.MemberArg] = p.member
	return "COPY . /app\nARG " + buildrules.MemberArg + "\nWORKDIR /app/$" + buildrules.MemberArg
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

const aptInstall = "RUN apt-get update && apt-get install -y --no-install-recommends %s && rm -rf /var/lib/apt/lists/*"

// installCommand returns the command that installs the packages of package.json on an image with npm.
func (p *project) installCommand() string {
	switch manager, _, _ := strings.Cut(p.readNodePackage().PackageManager, "@"); {
	case p.hasFile("package-lock.json"):
		return "npm ci --include=dev"
	case manager == "pnpm", manager == "yarn":
		return "npm install -g --force corepack && " + manager + " install"
	case p.hasFile("pnpm-lock.yaml"):
		return "npm install -g pnpm@10 && pnpm install --frozen-lockfile"
	case p.hasFile("yarn.lock"):
		return "npm install -g --force yarn && yarn install --frozen-lockfile"
	case p.usesBun():
		return "npm install -g bun && bun install"
	}
	return "npm install --include=dev"
}

// nodeInstructions add Node to a Debian image, and install the packages. Asset builds often call the application's own language too.
func (p *project) nodeInstructions() ([]string, error) {
	if !p.hasFile("package.json") {
		return nil, nil
	}
	version, err := p.versionArg(buildrules.Node)
	p.toolStages = append(p.toolStages, "FROM "+langversion.Image(buildrules.Node, version)+" AS node")
	lines := []string{"COPY --from=node /usr/local /opt/node", "ENV PATH=$PATH:/opt/node/bin", "RUN " + p.installCommand()}
	return append(lines, p.argInstructions()...), err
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
	switch lines = append(lines, "COPY . ."); {
	case !p.hasFile("Gemfile"):
		lines = append(lines, "RUN bundle init && bundle add rack puma")
	case p.dependsOn("puma"), p.processes[webProcess].command != "":
		lines = append(lines, "RUN bundle install")
	default:
		lines = append(lines, "RUN bundle add puma")
	}
	if p.hasFile("bin/rails") {
		node, err := p.nodeInstructions()
		if err != nil {
			return nil, err
		}
		lines = append(append(lines, node...), "ENV RAILS_ENV=production", "RUN mkdir -p tmp/pids")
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

func (p *project) phpInstructions() ([]string, error) {
	version, err := p.versionArg(langversion.PHP)
	if err != nil {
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
		`RUN echo 'RedirectMatch 404 "/(\.(?!well-known/)|(Dockerfile|module\.json|composer\.(json|lock))$)"' >/etc/apache2/conf-enabled/private.conf`,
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
	lines = append(append(lines, p.phpExtensionInstructions()...), "WORKDIR /var/www/html", "COPY --chown=www-data:www-data . .")
	if p.hasFile("composer.json") {
		lines = append(lines, "COPY --from=docker.io/library/composer:2 /usr/bin/composer /usr/local/bin/",
			"RUN COMPOSER_ALLOW_SUPERUSER=1 composer install --no-dev --no-interaction --optimize-autoloader")
	}
	if web != "" {
		return append(lines, p.serveInstructions(web)...), nil
	}
	return append(lines, fmt.Sprintf("EXPOSE %d", port)), nil
}

// phpExtensionInstructions install the database drivers, and the extensions that Composer's files name.
func (p *project) phpExtensionInstructions() []string {
	if !p.hasFile("composer.json") && len(p.options.Databases) == 0 {
		return nil
	}
	var lock struct {
		Packages []struct{ Require map[string]string }
	}
	_ = json.Unmarshal([]byte(p.readFileStart("composer.lock")), &lock) // Composer reports an invalid file
	required := p.readDependencies(langversion.PHP)
	for _, locked := range lock.Packages {
		maps.Copy(required, locked.Require)
	}
	packages, install := "unzip", "docker-php-ext-install"
	for _, name := range slices.Sorted(maps.Keys(phpExtensions)) {
		if strings.HasPrefix(name, "pdo_") || required["ext-"+name] != "" {
			packages, install = strings.TrimSpace(packages+" "+phpExtensions[name]), install+" "+name
		}
	}
	if required["ext-gd"] != "" {
		install = "docker-php-ext-configure gd --with-jpeg && " + install
	}
	if required["ext-redis"] != "" || slices.Contains(slices.Concat(p.options.Databases, p.platform.databases), "redis") {
		install += " && pecl install redis && docker-php-ext-enable redis"
	}
	return []string{fmt.Sprintf(aptInstall, packages), "RUN " + install}
}

func (p *project) laravelInstructions() ([]string, error) {
	lines, err := p.phpInstructions()
	if err != nil {
		return nil, err
	}
	scripts := p.readNodePackage().Scripts
	if build := slices.DeleteFunc([]string{"build", "production"}, func(name string) bool { return scripts[name] == "" }); len(build) > 0 {
		node, err := p.nodeInstructions()
		if err != nil {
			return nil, err
		}
		lines = append(append(lines, node...), "RUN npm run "+build[0]+" && rm -rf node_modules")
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
	if p.hasFile("theme.toml") && p.glob("content/*", "content/*/*") == nil {
		if p.glob("exampleSite/content/*", "exampleSite/content/*/*") == nil {
			return nil, errors.New("theme.toml shows a Hugo theme, which has no pages; launch a site that uses it")
		}
		build += " --source exampleSite --themesDir / --theme app"
		p.addDecision("theme.toml shows a Hugo theme, so its exampleSite is served")
	}
	version, err := p.versionArg(langversion.Hugo)
	lines := []string{"FROM ghcr.io/gohugoio/hugo:v" + version + " AS build", "USER root", p.copyInstructions()}
	if p.hasFile("package.json") {
		lines = append(lines, "RUN "+p.installCommand())
	}
	if p.options.Routes {
		p.buildArgs["BASE_URL"] = routeURL
	}
	lines = append(lines, "ARG BASE_URL", build)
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
	pkg, dir, install := p.readNodePackage(), path.Join("/app", p.member), "RUN bun install"
	if p.top().glob("bun.lock*") != nil {
		install += " --frozen-lockfile"
	}
	lines := []string{
		"FROM docker.io/oven/bun:" + bun + " AS bun",
		"FROM " + langversion.Image(buildrules.Node, node) + " AS build", "COPY --from=bun /usr/local/bin/bun /usr/local/bin/",
		"RUN ln -s bun /usr/local/bin/bunx", p.copyInstructions(), install,
		"ENV NODE_ENV=production PATH=" + dir + "/node_modules/.bin:/app/node_modules/.bin:$PATH",
	}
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
