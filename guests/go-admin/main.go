// Runs one scenario through the Go admin library and prints `NAME<tab>JSON` for each call.
//
// Usage: go-admin SERVICE_URL WEB_URL TENANT. The tenant must not exist; it is printed as TENANT.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/apache/pulsar-client-go/pulsar"
	pulsarlog "github.com/apache/pulsar-client-go/pulsar/log"
	"github.com/apache/pulsar-client-go/pulsaradmin"
	"github.com/apache/pulsar-client-go/pulsaradmin/pkg/rest"
	"github.com/apache/pulsar-client-go/pulsaradmin/pkg/utils"
)

// section is a group of calls with its own namespace.
type section struct {
	admin     pulsaradmin.Client
	client    pulsar.Client
	tenant    string
	name      string
	namespace string
}

// results is the real standard output. The admin library prints some errors to os.Stdout.
var results = os.Stdout

func main() {
	os.Stdout = os.Stderr
	if len(os.Args) != 4 {
		log.Fatal("usage: go-admin SERVICE_URL WEB_URL TENANT")
	}
	admin := must(pulsaradmin.NewClient(&pulsaradmin.Config{WebServiceURL: os.Args[2]}))
	client := must(pulsar.NewClient(pulsar.ClientOptions{
		URL:              os.Args[1],
		OperationTimeout: 20 * time.Second,
		Logger:           pulsarlog.DefaultNopLogger(),
	}))
	defer client.Close()
	tenant := os.Args[3]
	check(admin.Tenants().Create(utils.TenantData{Name: tenant, AllowedClusters: []string{"standalone"}}))
	for _, part := range []struct {
		name string
		run  func(section)
	}{
		{"tenants", tenantCalls},
		{"policies", policyCalls},
		{"topics", topicCalls},
		{"subscriptions", subscriptionCalls},
		{"messages", messageCalls},
		{"schemas", schemaCalls},
		{"broker", brokerCalls},
	} {
		s := section{admin, client, tenant, part.name, tenant + "/" + part.name}
		check(admin.Namespaces().CreateNamespace(s.namespace))
		part.run(s)
	}
}

// topic returns the name of a persistent topic in the section's namespace.
func (s section) topic(name string) utils.TopicName {
	return *must(utils.GetTopicName("persistent://" + s.namespace + "/" + name))
}

// newTopic creates a topic, which is not partitioned if partitions is 0.
func (s section) newTopic(name string, partitions int) utils.TopicName {
	check(s.admin.Topics().Create(s.topic(name), partitions))
	return s.topic(name)
}

// get prints the result of a call.
func (s section) get(name string, result any) {
	line := fmt.Sprintf("go %s: %s\t%s", s.name, name, must(json.Marshal(result)))
	fmt.Fprintln(results, strings.ReplaceAll(line, s.tenant, "TENANT"))
}

// do prints the result of a call that returns no value.
func (s section) do(name string, err error) {
	s.get(name, result("ok", err))
}

// result returns the value, or a description of the error.
func result(value any, err error) any {
	var refusal rest.Error
	switch {
	case errors.As(err, &refusal):
		return map[string]any{"status": refusal.Code, "reason": refusal.Reason}
	case err != nil:
		return map[string]any{"error": err.Error()}
	}
	return value
}

// check ends the program if a step that prepares a call fails.
func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
