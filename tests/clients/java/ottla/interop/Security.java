package ottla.interop;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;

/** The `bootstrap` and `login` of a request as a client's properties (tests/lab/flows.py). */
public final class Security {
    private Security() {}

    static Properties properties(JsonNode request) {
        JsonNode login = request.get("login");
        Properties config = new Properties();
        config.put("bootstrap.servers", request.get("bootstrap").asText());
        config.put("security.protocol", login.get("protocol").asText());
        if (login.has("authority")) {
            config.put("ssl.truststore.type", "PEM");
            config.put("ssl.truststore.location", login.get("authority").asText());
        }
        if (login.has("identity")) {
            config.put("ssl.keystore.type", "PEM");
            config.put("ssl.keystore.location", login.get("identity").asText());
        }
        if (login.has("mechanism")) {
            config.put("sasl.mechanism", login.get("mechanism").asText());
            config.put("sasl.jaas.config", "org.apache.kafka.common.security." + module(login) + ";");
        }
        if (login.has("token")) {
            config.put("sasl.login.callback.handler.class", GivenToken.class.getName());
        }
        return config;
    }

    private static String module(JsonNode login) {
        if (login.has("token")) {
            return "oauthbearer.OAuthBearerLoginModule required token=" + login.get("token");
        }
        String module = login.get("mechanism").asText().equals("PLAIN") ? "plain.Plain" : "scram.Scram";
        return module + "LoginModule required username=" + login.get("user") + " password=" + login.get("password");
    }

    /** Hands over the token of the JAAS line unread, as good for an hour: it is for the broker to judge. */
    public static final class GivenToken implements AuthenticateCallbackHandler {
        private String token;

        @Override
        public void configure(Map<String, ?> config, String mechanism, List<AppConfigurationEntry> entries) {
            token = (String) entries.get(0).getOptions().get("token");
        }

        @Override
        public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
            for (Callback callback : callbacks) {
                if (!(callback instanceof OAuthBearerTokenCallback asked)) {
                    throw new UnsupportedCallbackException(callback);
                }
                long now = System.currentTimeMillis();
                asked.token(new Token(token, Set.of(), now + 3_600_000, "unread", now));
            }
        }

        @Override
        public void close() {}
    }

    private record Token(String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs)
            implements OAuthBearerToken {}
}
