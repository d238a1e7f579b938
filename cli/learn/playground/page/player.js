/** Plays the animation of the last action, one step (beat) at a time. */

import { WAIT_MS } from "../core/actions.ts";
import { html, useEffect, useMemo, useState } from "./dashboard.js";
import { Select, Switch } from "./parts.js";

const BEAT_MS = 900;
/** The longest duration of an animation at normal speed. An animation with many steps is sped up to fit. */
const FILM_MS = 9_000;

export function usePlayer(beats) {
  const [settings, setSettings] = useState({ isPaused: false, speed: 1, showsBackground: false });
  const [position, setPosition] = useState({ beats, next: 0 });
  const { isPaused, speed, showsBackground } = settings;
  const shown = useMemo(() => selectBeats(beats, showsBackground), [beats, showsBackground]);
  const beat = shown.find(({ index }) => index >= (position.beats === beats ? position.next : 0));
  const durationMs = Math.min(BEAT_MS, FILM_MS / shown.length) / speed;
  const seek = (next) => setPosition({ beats, next });
  useEffect(() => {
    if (beat === undefined) return seek(Infinity);
    if (isPaused) return;
    const timer = setTimeout(() => seek(beat.index + 1), durationMs);
    return () => clearTimeout(timer);
  }, [beats, beat, isPaused, durationMs]);
  const change = (changes) => setSettings({ ...settings, ...changes });
  return { ...settings, beat, durationMs, hasFilm: shown.length > 0, seek, change };
}

/** Returns the animation steps that have something to show: a message, or a crashed actor. */
function selectBeats(beats, showsBackground) {
  const hasCrash = ({ nodes }) =>
    nodes.some(({ state, actors }) => state === "up" && actors.some((actor) => actor.isDown));
  return beats.map(({ snapshot, flights }, index) => ({
    index,
    snapshot,
    flights: flights.filter(({ kind }) => showsBackground || kind !== "background"),
  })).filter(({ snapshot, flights }) => flights.length > 0 || hasCrash(snapshot));
}

export function Transport({ player, atMs, act, children }) {
  const { beat, hasFilm, isPaused, speed, showsBackground, seek, change } = player;
  const step = () => {
    change({ isPaused: true });
    seek(beat ? beat.index + 1 : 0);
  };
  return html`
    <footer class="transport">
      ${children}
      <div role="group" aria-label="Messages">
        <button onClick=${() => change({ isPaused: !isPaused })}>${isPaused ? "Play" : "Pause"}</button>
        <button disabled=${!hasFilm} onClick=${step}>Step</button>
        <button disabled=${!hasFilm} onClick=${() => seek(beat ? Infinity : 0)}>${beat
          ? "Skip"
          : "Replay"}</button>
        <${Select} label="Speed" options=${[0.5, 1, 2, 4]} value=${speed} show=${(speed) => `${speed}×`}
          onChoose=${(speed) => change({ speed: Number(speed) })} />
      </div>
      <${Switch} label="Show gossip" isOn=${showsBackground} onSwitch=${(isOn) =>
        change({ showsBackground: isOn })} />
      <div>
        <time title="Simulated time passes only while something happens">${(atMs / 1_000).toFixed(2)} s</time>
        <button onClick=${() => act({ kind: "wait" })}>Let ${WAIT_MS / 1_000} s pass</button>
      </div>
    </footer>
  `;
}
