package sdk;

import io.github.centrifugal.centrifuge.Client;
import io.github.centrifugal.centrifuge.DuplicateSubscriptionException;
import io.github.centrifugal.centrifuge.EventListener;
import io.github.centrifugal.centrifuge.Options;
import io.github.centrifugal.centrifuge.PublicationEvent;
import io.github.centrifugal.centrifuge.ServerPublicationEvent;
import io.github.centrifugal.centrifuge.ServerSubscribedEvent;
import io.github.centrifugal.centrifuge.SubscribedEvent;
import io.github.centrifugal.centrifuge.Subscription;
import io.github.centrifugal.centrifuge.SubscriptionEventListener;
import java.io.IOException;
import java.nio.charset.StandardCharsets;

/** Prints the events of centrifuge-java as JSON lines, until its input ends. */
public final class Follow {
  private Follow() {}

  /** Takes a URL, a token and, unless the token has server-side subscriptions, a channel. */
  public static void main(String[] args) throws DuplicateSubscriptionException, IOException {
    Options options = new Options();
    options.setToken(args[1]);
    options.setMaxReconnectDelay(1000);
    Client client = new Client(args[0], options, new ServerSide());
    if (args.length > 2) {
      client.newSubscription(args[2], new ClientSide()).subscribe();
    }
    client.connect();
    System.in.readAllBytes();
    System.exit(0);
  }

  private static void printSubscribed(boolean recovered) {
    System.out.println("{\"event\":\"subscribed\",\"recovered\":" + recovered + "}");
  }

  private static void printPublication(byte[] data) {
    String json = new String(data, StandardCharsets.UTF_8);
    System.out.println("{\"event\":\"publication\",\"data\":" + json + "}");
  }

  private static final class ServerSide extends EventListener {
    @Override
    public void onSubscribed(Client client, ServerSubscribedEvent event) {
      printSubscribed(event.getRecovered());
    }

    @Override
    public void onPublication(Client client, ServerPublicationEvent event) {
      printPublication(event.getData());
    }
  }

  private static final class ClientSide extends SubscriptionEventListener {
    @Override
    public void onSubscribed(Subscription subscription, SubscribedEvent event) {
      printSubscribed(event.getRecovered());
    }

    @Override
    public void onPublication(Subscription subscription, PublicationEvent event) {
      printPublication(event.getData());
    }
  }
}
