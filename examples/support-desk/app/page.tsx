import { Desk } from "@/components/Desk";
import { nodes } from "@/lib/fanfare";
import { TENANTS, USERS } from "@/lib/people";
import { currentUser } from "@/lib/session";

export default async function Page() {
  const me = await currentUser();
  if (me) return <Desk me={me} nodes={nodes} />;
  return (
    <form className="login" method="post" action="/api/session">
      <h1>Support desk</h1>
      <p>Choose who you are. Then sign in as a colleague in a private window.</p>
      {Object.entries(TENANTS).map(([tenant, title]) => (
        <fieldset key={tenant}>
          <legend>{title}</legend>
          {USERS.filter((user) => user.tenant === tenant).map(({ id, name }) => <button key={id} name="user" value={id}>{name}</button>)}
        </fieldset>
      ))}
    </form>
  );
}
