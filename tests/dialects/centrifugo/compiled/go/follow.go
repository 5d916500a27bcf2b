// Follow prints the events of centrifuge-go as JSON lines, until its input ends.
//
// Usage: follow json|protobuf URL TOKEN [CHANNEL]
//
// Without a channel, it has only the server-side subscriptions of the token.
package main

import (
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/centrifugal/centrifuge-go"
)

func main() {
	if err := follow(os.Args[1], os.Args[2], os.Args[3], os.Args[4:]); err != nil {
		log.Fatal(err)
	}
}

func follow(format, url, token string, channels []string) error {
	newClient := centrifuge.NewJsonClient
	if format == "protobuf" {
		newClient = centrifuge.NewProtobufClient
	}
	client := newClient(url, centrifuge.Config{Token: token, MaxReconnectDelay: time.Second})
	defer client.Close()
	client.OnSubscribed(func(event centrifuge.ServerSubscribedEvent) { printSubscribed(event.Recovered) })
	client.OnPublication(func(event centrifuge.ServerPublicationEvent) { printPublication(event.Data) })
	for _, channel := range channels {
		subscription, err := client.NewSubscription(channel)
		if err != nil {
			return err
		}
		subscription.OnSubscribed(func(event centrifuge.SubscribedEvent) { printSubscribed(event.Recovered) })
		subscription.OnPublication(func(event centrifuge.PublicationEvent) { printPublication(event.Data) })
		if err := subscription.Subscribe(); err != nil {
			return err
		}
	}
	if err := client.Connect(); err != nil {
		// The client keeps trying.
		log.Print(err)
	}
	_, err := io.Copy(io.Discard, os.Stdin)
	return err
}

func printSubscribed(recovered bool) {
	fmt.Printf(`{"event":"subscribed","recovered":%t}`+"\n", recovered)
}

func printPublication(data []byte) {
	fmt.Printf(`{"event":"publication","data":%s}`+"\n", data)
}
