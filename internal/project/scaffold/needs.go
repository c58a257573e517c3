package scaffold

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/composefile"
)

var (
	// sessionSecrets are known only to the application, so any random value will do.
	sessionSecrets = []string{
		"SESSION_SECRET", "AUTH_SECRET", "NEXTAUTH_SECRET", "BETTER_AUTH_SECRET", "NUXT_SESSION_PASSWORD", "COOKIE_SECRET",
		"JWT_SECRET", "JWT_SECRET_KEY", "JWT_ACCESS_SECRET", "JWT_REFRESH_SECRET",
	}
	copyLine      = regexp.MustCompile(`(?im)^\s*(COPY|ADD)\s|--mount`)
	remoteStorage = regexp.MustCompile(`active_storage\.service = :(amazon|google|microsoft|s3)`)
)

// envExample matches names such as .env.example, .env.local.sample and example.env.
var envExample = regexp.MustCompile(`^\.?(env(\.\w+)?[._-](example|sample|template|dist)[^/]*|(example|sample)\.env)$`)

// ExampleValues returns the values that a project's committed env examples have for each variable.
func ExampleValues(builder Builder) map[string][]string {
	return newProject("", Options{}, builder, filesByName(builder)).exampleValues()
}

func (p *project) exampleValues() map[string][]string {
	all := map[string][]string{}
	for _, owner := range slices.Compact([]*project{p, p.top()}) {
		for _, file := range owner.names {
			if !envExample.MatchString(file) {
				continue
			}
			for name, value := range composefile.ParseEnvExample(owner.readFileStart(file)) {
				all[name] = append(all[name], value)
			}
		}
	}
	return all
}

func (p *project) exampleVariables() []string { return slices.Sorted(maps.Keys(p.exampleValues())) }

// SigningSecrets returns the variables of [ExampleValues] for which any random value will do.
func SigningSecrets(examples map[string][]string) []string {
	isNamed := func(name string) bool { return examples[name] != nil }
	names := slices.Clone(sessionSecrets)
	// Beside an ID, these are half of another service's credential.
	if !slices.ContainsFunc([]string{"ACCESS_KEY", "API_KEY", "APP_ID", "APP_KEY", "CLIENT_ID", "PUBLIC_KEY", "PUBLISHABLE_KEY", "SITE_KEY"}, isNamed) {
		names = append(names, "SECRET_KEY", "APP_SECRET")
	}
	return slices.DeleteFunc(names, func(name string) bool { return !isNamed(name) })
}

// readEnvExamples records the variables that the project expects, and generates its session secrets.
func (p *project) readEnvExamples() {
	p.Required = p.platform.required
	secrets := SigningSecrets(p.exampleValues())
	for _, name := range p.exampleVariables() {
		switch {
		case slices.Contains(secrets, name) && !p.Static:
			p.generateSecrets(variables{name: "hex:64"})
		case p.framework.exampleHasDefaults:
		case p.image.Env[name] == "":
			p.Required = append(p.Required, name)
		}
	}
}

// flagUnmetNeeds points out what the project declares, and the module does not give it.
func (p *project) flagUnmetNeeds() {
	if p.dependsOn("mongodb", "mongoose", "pymongo", "mongoid", "go.mongodb.org/mongo-driver") {
		p.addDecision("the project uses MongoDB, which the mesh does not provide; set its address, or run both from a Compose file")
	}
	if strings.Contains(p.startCommand, "litefs") {
		p.addDecision("%s starts LiteFS, which needs FUSE and usually Fly.io's Consul; start the server directly instead", p.From)
	}
	if p.image.Env["ECTO_IPV6"] == "true" { // fly launch adds it to each Phoenix project
		p.addDecision("%s sets ECTO_IPV6 for Fly.io's network, so it cannot reach a database over IPv4; remove that line, and ERL_AFLAGS", p.From)
	}
	if p.ownImage && p.Framework != "" && !copyLine.MatchString(p.readFileStart(p.From)) {
		p.addDecision("%s copies none of the project's files; if it is for development, rename it", p.From)
	}
	if service := firstGroup(remoteStorage, p.readCode("config/environments/production.rb")); service != "" {
		p.addDecision("uploads go to the service %s; set the variables that config/storage.yml names", service)
	}
	for _, example := range p.glob("src/*.[jt]s.example", "config/*.yml.example", "*.json.example") {
		if name := strings.TrimSuffix(example, ".example"); !p.hasFile(name) {
			p.addDecision("the build gets %s, but no %s; commit one that reads its secrets from variables", example, name)
		}
	}
}
