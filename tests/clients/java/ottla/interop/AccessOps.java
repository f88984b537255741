package ottla.interop;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UserScramCredentialDeletion;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.quota.ClientQuotaAlteration;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;

/** The AdminClient's operations on users, ACLs and quotas. */
final class AccessOps {
    private AccessOps() {}

    /** False if this is no such operation. */
    static boolean answer(Admin admin, JsonNode request) throws ExecutionException, InterruptedException {
        String user = request.path("user").asText();
        ScramMechanism mechanism = ScramMechanism.fromMechanismName(request.path("mechanism").asText());
        switch (request.get("op").asText()) {
            case "set_password" -> admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion(
                    user, new ScramCredentialInfo(mechanism, 4096), request.get("password").asText()))).all().get();
            case "delete_password" -> admin.alterUserScramCredentials(
                    List.of(new UserScramCredentialDeletion(user, mechanism))).all().get();
            case "allow" -> {
                String prefix = request.get("prefix").asText();
                admin.createAcls(List.of(
                        allow(user, AclOperation.WRITE, ResourceType.TOPIC, prefix),
                        allow(user, AclOperation.READ, ResourceType.TOPIC, prefix),
                        allow(user, AclOperation.READ, ResourceType.GROUP, prefix))).all().get();
            }
            case "set_quota" -> admin.alterClientQuotas(List.of(new ClientQuotaAlteration(
                    new ClientQuotaEntity(Map.of(ClientQuotaEntity.USER, user)),
                    List.of(new ClientQuotaAlteration.Op(request.get("key").asText(), request.get("value").asDouble()))))).all().get();
            default -> {
                return false;
            }
        }
        return true;
    }

    private static AclBinding allow(String user, AclOperation operation, ResourceType type, String prefix) {
        return new AclBinding(new ResourcePattern(type, prefix, PatternType.PREFIXED),
                new AccessControlEntry("User:" + user, "*", operation, AclPermissionType.ALLOW));
    }
}
