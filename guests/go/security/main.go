// Uses a broker over TLS with each authentication method. xtask/src/security.rs describes the arguments.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/apache/pulsar-client-go/pulsar"
	"github.com/apache/pulsar-client-go/pulsar/log"
)

const refreshSeconds = 12

func path(name string) string {
	return filepath.Join(os.Args[2], name)
}

func read(name string) string {
	text, err := os.ReadFile(path(name))
	if err != nil {
		panic(err)
	}
	return string(text)
}

func readJSON(name string) map[string]string {
	var fields map[string]string
	if err := json.Unmarshal([]byte(read(name)), &fields); err != nil {
		panic(err)
	}
	return fields
}

// exchange sends and receives at least ten messages, for at least the given time.
func exchange(authentication pulsar.Authentication, topic string, seconds int) error {
	url := os.Args[1]
	if strings.HasSuffix(topic, "-https") {
		url = read("web.url")
		// All clients share the default transport, whose connections keep their client certificate.
		defer http.DefaultClient.CloseIdleConnections()
	}
	client, err := pulsar.NewClient(pulsar.ClientOptions{
		URL:                   url,
		Authentication:        authentication,
		TLSTrustCertsFilePath: path("ca.pem"),
		TLSValidateHostname:   true,
		Logger:                log.DefaultNopLogger(),
	})
	if err != nil {
		return err
	}
	defer client.Close()
	consumer, err := client.Subscribe(pulsar.ConsumerOptions{Topic: topic, SubscriptionName: "s"})
	if err != nil {
		return err
	}
	producer, err := client.CreateProducer(pulsar.ProducerOptions{Topic: topic})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for number := range max(10, seconds) {
		payload := bytes.Repeat([]byte{byte(number)}, 50_000)
		if _, err := producer.Send(ctx, &pulsar.ProducerMessage{Payload: payload}); err != nil {
			return err
		}
		message, err := consumer.Receive(ctx)
		if err != nil {
			return err
		}
		if !bytes.Equal(message.Payload(), payload) {
			return errors.New("the message was not received unchanged")
		}
		if err := consumer.Ack(message); err != nil {
			return err
		}
		time.Sleep(time.Duration(min(seconds, 1)) * time.Second)
	}
	return nil
}

func refresh(topic string) error {
	var lock sync.Mutex
	supplied := map[string]bool{}
	supply := func() (string, error) {
		lock.Lock()
		defer lock.Unlock()
		token := read("short.token")
		supplied[token] = true
		return token, nil
	}
	if err := exchange(pulsar.NewAuthenticationTokenFromSupplier(supply), topic, refreshSeconds); err != nil {
		return err
	}
	lock.Lock()
	defer lock.Unlock()
	if len(supplied) < 2 {
		return errors.New("no new token was requested")
	}
	return nil
}

func run(scenario string) error {
	topic := "go-" + scenario
	switch strings.TrimSuffix(scenario, "-https") {
	case "token":
		return exchange(pulsar.NewAuthenticationToken(read("app.token")), topic, 0)
	case "tls":
		return exchange(pulsar.NewAuthenticationTLS(path("app.cert.pem"), path("app.key.pem")), topic, 0)
	case "basic":
		basic := readJSON("basic.json")
		authentication, err := pulsar.NewAuthenticationBasic(basic["userId"], basic["password"])
		if err != nil {
			return err
		}
		return exchange(authentication, topic, 0)
	case "oauth2":
		return exchange(pulsar.NewAuthenticationOAuth2(readJSON("oauth2.json")), topic, 0)
	case "refresh":
		return refresh(topic)
	case "forbidden":
		err := exchange(pulsar.NewAuthenticationToken(read("stranger.token")), topic, 0)
		if err == nil || !strings.Contains(err.Error(), "AuthorizationError") {
			return fmt.Errorf("expected AuthorizationError, got %v", err)
		}
		return nil
	}
	return errors.New("no such scenario")
}

func main() {
	for _, scenario := range os.Args[3:] {
		if err := run(scenario); err != nil {
			fmt.Printf("FAILED %s: %v\n", scenario, err)
		} else {
			fmt.Printf("ok %s\n", scenario)
		}
	}
}
