package composefile

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// Patterns for the name of a service, or of its image without the registry and tag.
var (
	adminPageName = regexp.MustCompile(`adminer|adminneo|php-?(my|pg|redis|ldap)-?admin|pgadmin|pgweb|pghero|(^|/)pma$|cloudbeaver|dbgate|whodb|sqlpad|` +
		`sqlite-?(web|browser)|mongo-?express|mongoku|mongoclient|nosqlclient|redisinsight|redis-stack|kibana|opensearch-dashboards|cerebro|elasticvue|dejavu|` +
		`kafdrop|akhq|kowl|redpandadata/console|control-center|chronograf|(prisma|drizzle|supabase).studio|postgres-meta|zilliz/attu`)
	// consoleWord makes the name of a database that of its admin page, as in kafka-ui or db-admin.
	consoleWord = regexp.MustCompile(`^(admin|browser|commander|console|dashboards?|explorer|gui|insight|manager?|management|studio|ui|viewer)$`)
	storeName   = regexp.MustCompile(`(^|/)(neo4j|influxdb|arangodb|couchbase|rethinkdb|questdb|surrealdb|ravendb|dynamodb-local|solr|weaviate|chroma|milvus|` +
		`seaweedfs|rustfs|emqx|activemq[\w-]*|artemis|pulsar|consul|prometheus|victoria-metrics|loki)$`)
	// helperName adds to toolImage the programs that usually have no login.
	helperName = regexp.MustCompile(`inbucket|mailcrab|ollama$|cadvisor|exporter$|alertmanager|dozzle|(^|/)flower$|bull-?board`)
)

var (
	studioCommand = regexp.MustCompile(`\b(prisma|drizzle-kit) studio\b`)
	fromLine      = regexp.MustCompile(`(?im)^\s*FROM\s+(?:--\S+\s+)*(\S+)`)
)

// isAdminPage reports whether a service is the admin page of a database, broker or store.
func (c *converter) isAdminPage(s types.ServiceConfig) bool {
	names := append(c.imageNames(s), strings.ToLower(s.Name))
	return slices.ContainsFunc(names, adminPageName.MatchString) || slices.ContainsFunc(names, isConsoleName) ||
		studioCommand.MatchString(strings.Join(s.Command, " "))
}

func isConsoleName(name string) bool {
	words := nameWord.FindAllString(name, -1)
	isDatabaseWord := func(word string) bool { return word == "db" || word == "database" || databaseImage.MatchString(word) }
	return slices.ContainsFunc(words, isDatabaseWord) && slices.ContainsFunc(words, consoleWord.MatchString)
}

// isTool reports whether a service is for the project's developers or its other services: an admin page, a store or a mail catcher.
func (c *converter) isTool(s types.ServiceConfig) bool {
	return c.isAdminPage(s) || slices.ContainsFunc(c.imageNames(s), func(name string) bool {
		return IsDatabaseImage(name) || storeName.MatchString(name) || toolImage.MatchString(name) || helperName.MatchString(name)
	})
}

// imageNames returns the image that a service runs, and the one on which its Dockerfile's last stage is based, as OWNER/NAME.
func (c *converter) imageNames(s types.ServiceConfig) []string {
	names, known := c.images[s.Name]
	if known {
		return names
	}
	for _, reference := range []string{s.Image, c.baseImage(s.Build)} {
		if reference != "" {
			names = append(names, strings.ToLower(path.Join(path.Base(path.Dir(reference)), shortImageName(reference))))
		}
	}
	c.images[s.Name] = slices.Clip(names)
	return c.images[s.Name]
}

func (c *converter) baseImage(build *types.BuildConfig) string {
	if build == nil || c.source == nil {
		return ""
	}
	dockerfile := build.Dockerfile
	if !path.IsAbs(dockerfile) {
		dockerfile = path.Join(build.Context, dockerfile)
	}
	if !c.source.isFile(dockerfile) {
		return ""
	}
	text, _ := c.source.read(dockerfile) // the build reports the error
	stages := fromLine.FindAllSubmatch(text, -1)
	if len(stages) == 0 {
		return ""
	}
	return string(stages[len(stages)-1][1])
}
