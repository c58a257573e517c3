package scaffold

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"strings"
)

// draftDockerfile returns a starting Dockerfile for a Ruby or PHP web application, and the file that identifies the
// application. Both are empty for another project.
func (p *project) draftDockerfile() (text, from string) {
	var lines []string
	if found := p.glob("public/index.php", "web/index.php", "index.php"); found != nil {
		from, lines = found[0], p.phpInstructions(path.Dir(found[0]))
	} else if p.hasFile("config.ru") {
		from, lines = "config.ru", p.rubyInstructions()
	} else {
		return "", ""
	}
	return "# A draft from Mesh. Check the version, and add the system packages and extensions that the application needs.\n" +
		strings.Join(lines, "\n") + "\n", from
}

var (
	rubyVersion = regexp.MustCompile(`(?m)^(?:ruby[- ]["']?)?(\d+\.\d+(?:\.\d+)?)`)
	pumaGem     = regexp.MustCompile(`(?m)^\s*gem ["']puma["']`)
)

func (p *project) rubyInstructions() []string {
	gemfile, port := p.readFileStart("Gemfile"), cmp.Or(p.options.Port, defaultPort)
	lines := []string{
		"FROM docker.io/library/ruby:" + cmp.Or(firstGroup(rubyVersion, p.readFileStart(".ruby-version")+"\n"+gemfile), "3.4"),
		"WORKDIR /app", "ENV RACK_ENV=production BUNDLE_WITHOUT=development:test", "COPY . .",
	}
	switch {
	case pumaGem.MatchString(gemfile):
		lines = append(lines, "RUN bundle install")
	case p.hasFile("Gemfile"):
		lines = append(lines, "RUN bundle add puma")
	default:
		lines = append(lines, "RUN bundle init && bundle add rack puma")
	}
	if p.hasFile("bin/rails") {
		lines = append(lines, "ENV RAILS_ENV=production RAILS_LOG_TO_STDOUT=1 RAILS_SERVE_STATIC_FILES=1")
		if p.glob("app/assets/*/*") != nil {
			lines = append(lines, "RUN SECRET_KEY_BASE_DUMMY=1 bundle exec rails assets:precompile")
		}
	}
	return append(lines, fmt.Sprintf("EXPOSE %d", port), fmt.Sprintf(`CMD ["bundle", "exec", "puma", "--bind", "tcp://0.0.0.0:%d"]`, port))
}

func (p *project) phpInstructions(documentRoot string) []string {
	port := cmp.Or(p.options.Port, 80)
	lines := []string{
		"FROM docker.io/library/php:8.4-apache",
		`RUN a2enmod rewrite && cp "$PHP_INI_DIR/php.ini-production" "$PHP_INI_DIR/php.ini"`,
		`RUN echo 'RedirectMatch 404 "/(\.(?!well-known/)|(Dockerfile|module\.json|composer\.(json|lock))$)"' >/etc/apache2/conf-enabled/private.conf`,
	}
	if documentRoot != "." {
		lines = append(lines, "RUN sed -i 's#/var/www/html#&/"+documentRoot+"#' /etc/apache2/sites-available/000-default.conf")
	}
	if port != 80 {
		lines = append(lines, fmt.Sprintf(`RUN sed -i 's/\b80\b/%d/' /etc/apache2/ports.conf /etc/apache2/sites-available/000-default.conf`, port))
	}
	lines = append(lines, "WORKDIR /var/www/html", "COPY --chown=www-data:www-data . .")
	if p.hasFile("composer.json") {
		lines = append(lines, "COPY --from=docker.io/library/composer:2 /usr/bin/composer /usr/local/bin/",
			"RUN apt-get update && apt-get install -y --no-install-recommends unzip && rm -rf /var/lib/apt/lists/*",
			"RUN COMPOSER_ALLOW_SUPERUSER=1 composer install --no-dev --no-interaction --optimize-autoloader")
	}
	return append(lines, fmt.Sprintf("EXPOSE %d", port))
}
