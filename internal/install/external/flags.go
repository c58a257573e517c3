package external

import "github.com/spf13/pflag"

// AddFlags adds the flags of the database, the broker and the bucket.
func (o *Options) AddFlags(flags *pflag.FlagSet) {
	flags.StringVar(&o.Database, "database", "", "external PostgreSQL, as postgres://USER@HOST:PORT[,HOST:PORT]/DATABASE; USER must own the database")
	flags.StringVar(&o.DatabasePasswordFile, "database-password-file", "", "file with the password of the user in --database")
	flags.StringVar(&o.DatabaseCA, "database-ca", "",
		"PEM file with the CA of PostgreSQL's certificates, or \"system\" for the public CAs (default: the URL's sslmode applies)")
	flags.StringVar(&o.Broker, "broker", "", "external RabbitMQ, as amqps://USER@HOST:PORT[,HOST:PORT]; USER must be an administrator")
	flags.StringVar(&o.BrokerManagement, "broker-management", "",
		"RabbitMQ's management API, as https://HOST:PORT[,HOST:PORT] (default: port 15671 of the hosts in --broker)")
	flags.StringVar(&o.BrokerPasswordFile, "broker-password-file", "", "file with the password of the user in --broker")
	flags.StringVar(&o.BrokerCA, "broker-ca", "", "PEM file with the CA of RabbitMQ's certificates (default: the public CAs)")
	flags.StringVar(&o.S3, "s3", "", "existing S3 bucket for the registry's content, as https://HOST/BUCKET[/PREFIX]")
	flags.StringVar(&o.S3Region, "s3-region", "", "region of the S3 bucket")
	flags.StringVar(&o.S3CredentialsFile, "s3-credentials-file", "", "file with the lines AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=…")
	flags.StringVar(&o.S3CA, "s3-ca", "", "PEM file with the CA of the S3 server's certificate (default: the public CAs)")
}

// AddInstallerFlags is like [Options.AddFlags], and adds the flags of the git repository.
func (o *Options) AddInstallerFlags(flags *pflag.FlagSet) {
	o.AddFlags(flags)
	flags.StringVar(&o.SourceRepository, "source-repository", "",
		"empty git repository to push Mesh's own source to and build from, as https://[USER@]HOST/PATH")
	flags.StringVar(&o.SourceTokenFile, "source-token-file", "", "file with a token that can read and push to --source-repository")
}
