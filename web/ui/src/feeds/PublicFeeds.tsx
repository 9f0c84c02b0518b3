// Offers well-known public rule feeds. Choosing one only fills in the dialog for a new feed.

import "./feeds.css";

import { useQuery } from "@tanstack/react-query";
import { useState } from "react";

import { CONVENTIONS, DEFAULT_CONVENTIONS } from "../rules/conventions";
import { useTenant } from "../session/tenant";
import { Button, Link, Query } from "../ui";
import { FeedDialog } from "./FeedDialog";
import { type Feed, feedsQuery, type PublicFeed, publicFeedsQuery } from "./queries";
import { presetValues } from "./values";

export function PublicFeeds() {
  const { tenant } = useTenant();
  const feeds = useQuery(feedsQuery(tenant)).data ?? [];
  const [chosen, setChosen] = useState<PublicFeed>();
  return (
    <>
      <Query query={useQuery(publicFeedsQuery)}>
        {(offers) => (
          <ul className="public-feeds" aria-label="Public feeds">
            {offers.map((offer) => (
              <Offer
                key={offer.name}
                offer={offer}
                follower={feeds.find(({ url, path }) => url === offer.url && path === offer.path)}
                onChoose={() => setChosen(offer)}
              />
            ))}
          </ul>
        )}
      </Query>
      {chosen && <FeedDialog preset={presetValues(chosen)} onClose={() => setChosen(undefined)} />}
    </>
  );
}

interface OfferProps {
  offer: PublicFeed;
  /** The tenant's feed that already has this source. */
  follower: Feed | undefined;
  onChoose: () => void;
}

function Offer({ offer, follower, onChoose }: OfferProps) {
  const { can } = useTenant();
  return (
    <li>
      <strong>{offer.title}</strong>
      <p>{offer.description}</p>
      <p className="muted small">
        Licence:{" "}
        <a href={offer.licence_url} target="_blank" rel="noreferrer">
          {offer.licence}
        </a>
      </p>
      <p className="muted small">Settings: {describeSettings(offer)}</p>
      <div className="public-feed-action">
        {follower ? (
          <p>
            Followed as <Link to={`/feeds/${follower.ruleset}`}>{follower.ruleset}</Link>
          </p>
        ) : (
          can("Feeds/PutFeed") && <Button onClick={onChoose}>Follow {offer.title}…</Button>
        )}
      </div>
    </li>
  );
}

function describeSettings(offer: PublicFeed): string {
  return [
    offer.path !== null && `directory ${offer.path}`,
    offer.hash_lists && "hash lists",
    offer.conventions !== DEFAULT_CONVENTIONS && CONVENTIONS[offer.conventions],
    offer.skip_invalid && "invalid rules skipped",
    `default severity ${offer.default_severity}`,
  ]
    .filter(Boolean)
    .join(", ");
}
