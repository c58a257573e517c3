package inspect_test

import (
	"maps"
	"strings"
	"testing"
)

func TestGeneratedDockerfileHasItsStepsInOrder(t *testing.T) {
	t.Parallel()
	with := func(base files, name, text string) files {
		all := maps.Clone(base)
		all[name] = text
		return all
	}
	rack := files{"config.ru": ""}
	rails := files{"Gemfile": "gem 'rails'\ngem 'puma'\n", "bin/rails": "", "package.json": "{}"}
	php := files{"index.php": ""}
	laravel := files{"public/index.php": "", "composer.json": `{"require": {"laravel/framework": "^12"}, "extra": {"laravel": {}}}`}
	bun := files{"bun.lock": "", "index.ts": ""}
	for name, c := range map[string]struct {
		files files
		want  string // texts in the order of their first use, separated by |
	}{
		"Rack":            {with(rack, "Gemfile", "ruby file: '.ruby-version'\ngem 'puma'\ngem 'file-tail'\n"), "Gemfile*|bundle install| . ."},
		"added server":    {with(rack, "Gemfile", "gem 'rack'\n"), "bundle add puma|COPY --exclude=Gemfile --exclude=Gemfile.lock . ."},
		"gemspec":         {with(rack, "Gemfile", "gemspec\ngem 'puma'\n"), "COPY . .|type=cache|bundle install"},
		"local gem":       {with(rack, "Gemfile", "gem 'a', :path => 'a'\ngem 'puma'\n"), "COPY . .|bundle install"},
		"Rails":           {with(rails, "yarn.lock", ""), "bundle install|yarn.lock*|yarn install| . ."},
		"PHP worker":      {with(php, "Procfile", "worker: php worker.php"), "variables_order=EGPCS upload_max_filesize=64M|pcntl| . ."},
		"PHP's server":    {with(php, "Procfile", "web: php -S 0.0.0.0:$PORT"), "STOPSIGNAL SIGTERM|CMD"},
		"Composer":        {with(php, "composer.json", "{}"), "pcntl|composer install|--no-scripts| . .|--optimize-autoloader"},
		"path repository": {with(php, "composer.json", `{"repositories": [{"type": "path", "url": "a"}]}`), " . .|composer install"},
		"Composer plugin": {with(php, "composer.json", `{"extra": {"patches": {}}}`), " . .|composer install"},
		"Laravel": {with(laravel, "package.json", `{"scripts": {"build": "vite build"}}`),
			"composer install|npm install| . .|--optimize-autoloader|npm run build"},
		"Bun":             {with(bun, "package.json", "{}"), "bun.lock*|bun install|COPY . /app"},
		"Bun postinstall": {with(bun, "package.json", `{"scripts": {"postinstall": "bun index.ts"}}`), "COPY . /app|bun install"},
		"Hugo":            {files{"hugo.toml": "", "go.mod": "module a\n", "package.json": "{}"}, "npm install|COPY . /app|HUGO_ENABLEGITINFO=false|/tmp/hugo/modules"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			plan := describePlan(t, writeProject(t, c.files), "")
			_, dockerfile, _ := strings.Cut(plan, "Dockerfile: FROM")
			previous := -1
			for text := range strings.SplitSeq(c.want, "|") {
				at := strings.Index(dockerfile, text)
				if at <= previous {
					t.Fatalf("%q is missing or too early, want %s in:\n%s", text, c.want, plan)
				}
				previous = at
			}
		})
	}
}
